// What a restore may change. The peer has no service, so these tests start no process.

import { readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { startInProcessPeer } from '../fixtures/in-process-peer.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

const create = 'network create --no-passphrase --class none --program app'

async function startPeerWithBackup(...settings: string[]) {
  const author = await AuthorWorkspace.with({ 'app/main.mjs': '' })
  await author.succeed(`${create} -- {node} main.mjs`)
  const peer = await startInProcessPeer(author, 'peer-1', { settings })
  await author.succeed('service token create shop --yes')
  await author.succeed('peer backup backup.tgz')
  return { author, peer }
}

test('a restore brings back no consent and no token that was withdrawn since the backup, and lifts no hold', async () => {
  const { author, peer } = await startPeerWithBackup('shareOutput=true', 'public=true', 'sandbox=false')
  await author.succeed('service token revoke shop --yes')
  await peer.control.changePolicy({ set: { hold: 'unload' } })
  await peer.stop()
  await (await startInProcessPeer(author, 'peer-1', { settings: ['shareOutput=', 'public=false', 'sandbox='] })).stop()
  await author.succeed('peer restore backup.tgz --yes')

  const config = await readFile(author.path('peer-1/config.json'), 'utf8')
  expect(config).not.toMatch(/shareOutput|sandbox|"public": *true/)
  const restored = await startInProcessPeer(author, 'peer-1')
  expect(await author.succeed('service token list')).not.toContain('shop')
  expect(await restored.control.policy()).toContainEqual(expect.objectContaining({ rule: 'hold', value: 'unload' }))
})

test('a restore replaces neither a running peer nor another peer, and sets the replaced files aside', async () => {
  const { author, peer } = await startPeerWithBackup()
  expect((await author.run('peer restore backup.tgz --yes')).err).toContain('is in use')
  const other = await startInProcessPeer(author, 'other', { ticket: await peer.control.ticket(), className: 'none' })
  await other.stop()
  expect((await author.run('peer restore backup.tgz --yes --data other')).err).toContain('backup of another peer')

  await symlink('elsewhere', author.path('link.tgz'))
  expect((await author.run('peer backup link.tgz')).err).toContain('is a link')
  await peer.stop()
  await writeFile(author.path('peer-1/state/later'), 'newer than the backup')
  await author.succeed('peer restore backup.tgz --yes')
  const [aside] = await readdir(author.path('peer-1/aside'))
  expect(await readFile(author.path(`peer-1/aside/${aside}/state/later`), 'utf8')).toBe('newer than the backup')

  await author.succeed('peer restore backup.tgz --yes --data new-disk')
  expect((await startInProcessPeer(author, 'new-disk')).id).toBe(peer.id)
})
