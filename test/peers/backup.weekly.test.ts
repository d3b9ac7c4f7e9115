import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { watch } from 'node:fs'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarExecutablePath, type LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { untilCommitted } from '../upgrades/late-peers.js'
import { add, backUp, backupFile, read, restore, start, startDiary } from './backup.js'

/** Runs a command, and kills it when an entry with this name appears in a folder. */
async function killAt(folder: string, name: RegExp, peer: LocalPeer, ...words: string[]): Promise<void> {
  const child = spawn(process.execPath, [instarExecutablePath, 'peer', ...words, '--data', peer.dataDirectory], {
    stdio: ['ignore', 'ignore', 'inherit']
  })
  const watcher = watch(folder, (_, changed) => name.test(changed ?? '') && child.kill('SIGKILL'))
  expect(await once(child, 'exit').finally(() => watcher.close())).toEqual([null, 'SIGKILL'])
}

test('killed backups and restores never mix old and new files in an adopted folder', async () => {
  const adopt = await mkdtemp(join(tmpdir(), 'instar-adopted-'))
  onTestFinished(() => rm(adopt, { recursive: true }))
  // Many files keep each command busy until its kill.
  for (let i = 0; i < 1000; i++) await writeFile(join(adopt, `page-${i}`), `${i}`)
  const peer = await startDiary('program', { adopt })
  await add(peer, 'old ')
  await backUp(peer)
  const backedUp = await readdir(adopt)
  await writeFile(join(adopt, 'newer'), '')
  await killAt(peer.dataDirectory, /^backup/, peer, 'backup', backupFile())
  await add(peer, 'new')
  await killAt(network.directory, /\.new$/, peer, 'backup', backupFile())
  await peer.stop()

  await expect(restore(network.addPeer('elsewhere'))).rejects.toThrow('is not empty')
  await killAt(adopt, /^page/, peer, 'restore', backupFile(), '--yes')
  await expect(peer.start()).rejects.toThrow('has not finished')
  await restore(peer)
  await start(peer)
  expect(await read(peer)).toBe('old ')
  expect(await readdir(adopt)).toEqual(backedUp)
  expect((await readdir(join(peer.dataDirectory, 'aside'), { recursive: true })).join()).toContain('/newer')
})

test('a restore keeps newer trust documents, and a backup from a trial can still roll back', async () => {
  const peer = await startDiary('program')
  await add(peer, 'old ')
  const modules = [fixtureModule('diary/program-fragile')]
  await network.upgrade(peer, { modules, back: 'copy', stable: '1h', health: 'probe:check/1s' })
  await peer.until('is on trial', ({ versions }) => versions.at(-1)?.phase === 'trial')
  await backUp(peer)
  await network.createToken('later')
  const documents = await peer.control.trustDocuments()
  await peer.stop()
  await restore(peer)
  await start(peer)
  expect(await peer.control.trustDocuments()).toEqual(documents)
  await add(peer, 'poison')
  await peer.until('rolls back', ({ versions }) => versions.at(-1)?.phase === 'rolledBack')
  await backUp(peer)
  expect(await read(peer)).toBe('old ')
})

test('a restored peer repeats no payment, catches up, and is heard by its neighbour', async () => {
  await createNetwork({ classes: [fixtureModule('branch')] })
  const [payee, payer] = (await network.startPeers(['payee', 'payer'])) as [LocalPeer, LocalPeer]
  const at = async ({ addresses: [address = ''] }: LocalPeer) =>
    (await network.client()).object(branch, address, { version: 1, deadlineMs: 60_000 })
  await payee.until('sees the payer', ({ peers }) => peers[0]?.served !== undefined)
  await payee.stop()
  await (await at(payer)).pay(payee.id, 5)
  await backUp(payer)
  await expect(restore(payee)).rejects.toThrow('backup of another peer')
  await payee.start()
  await payer.until('has paid', ({ host }) => host.outbox?.waiting === 0)
  for (let i = 0; i < 3; i++) {
    await payer.stop()
    await payer.start()
  }
  await payer.stop()
  await rm(payer.dataDirectory, { recursive: true })
  await network.upgrade(payee, { modules: [fixtureModule('branch-fragile')], stable: '0s' })

  await expect(restore(payer)).rejects.toThrow('1 queued call')
  await restore(payer, '--queued-calls', 'drop')
  await payer.start({ words: ['--set', `bootstrap=${payee.addresses[0]!}`] })
  await untilCommitted(payer, 2)
  await payee.until('hears the payer', ({ peers }) => peers[0]?.floor === 2)
  await (await at(payer)).pay(payee.id, 1)
  const account = await at(payee)
  await expect.poll(() => account.balance(), { timeout: 60_000 }).toBe(6)
})
