import { dataPaths } from '@instar/disk'
import { expect, it } from 'vitest'
import { beginProgramBackup } from '../../src/plugin/backup.js'

it("refuses a replicated program before it touches a file, and points to the program's own procedure", async () => {
  const classes = [{ newClass: 'Member', program: { replicated: true } }]
  const log = [{ version: 1, descriptor: { version: 1, supersedes: [], classes } }]
  const state = { log, lineage: { since: 1, className: 'Member' }, running: 1 }
  const init = { state: () => state, config: () => ({}) } as unknown as Parameters<typeof beginProgramBackup>[0]
  const copying = beginProgramBackup(init, dataPaths('unused'), new AbortController().signal)
  await expect(copying).rejects.toThrow('etcdctl snapshot save')
})
