import { expect, it } from 'vitest'
import { copyPeerForBackup, type CopyPeerForBackupInit } from '../../src/backup/copy-peer.js'

it("refuses a replicated program before it touches a file, and points to the program's own procedure", async () => {
  const classes = [{ newClass: 'Member', program: { replicated: true } }]
  const log = [{ version: 1, descriptor: { version: 1, supersedes: [], classes } }]
  const state = { log, lineage: { since: 1, className: 'Member' }, running: 1 }
  const copying = copyPeerForBackup(
    { engine: { state }, serviceConfig: { values: {} } } as unknown as CopyPeerForBackupInit,
    new AbortController().signal
  )
  await expect(copying).rejects.toThrow('etcdctl snapshot save')
})
