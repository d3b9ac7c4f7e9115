import { cp, mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { expireTrust } from '../fixtures/expired-trust.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
let plain: LocalPeer
let signer: LocalPeer
/** The keys for a machine that is always on. They can sign only snapshots and timestamps. */
let onlineKeys: string
beforeAll(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
  ;[plain, signer] = (await network.startPeers(['plain', 'signer'])) as [LocalPeer, LocalPeer]
  onlineKeys = join(network.directory, 'online')
  await mkdir(onlineKeys, { mode: 0o700 })
  for (const name of await readdir(network.keysDirectory))
    if (/^(snapshot|timestamp)/.test(name)) await cp(join(network.keysDirectory, name), join(onlineKeys, name))
})
afterAll(() => network.stop())

const increment = async (peer: LocalPeer) =>
  (await peer.control.call({ method: 'increment', args: [], version: 1, timeoutMs: 20_000 })).result as number

test('expired trust is reported and delays upgrades, but stops no running service, until a peer with online keys renews it', async () => {
  await expireTrust(plain, onlineKeys)
  for (const peer of [plain, signer]) await peer.until('says that its metadata are stale', ({ trust }) => !trust.fresh)
  expect((await plain.status()).problems).toEqual([])

  // Publish an upgrade without the keys for snapshots and timestamps, as most authors do.
  const folder = await network.buildUpgrade(plain, {
    modules: [fixtureModule('counter-by-ten')],
    title: 'by ten'
  })
  const published = await runInstar([
    'proposal',
    'publish',
    join(folder, 'proposal.json'),
    '--irreversible',
    '--data',
    plain.dataDirectory,
    '--wait',
    '0s'
  ])
  expect(published).toMatchObject({ code: 0, err: '' })
  for (const peer of [plain, signer]) await peer.until('knows version 2', ({ newest }) => newest === 2)
  const before = await increment(plain)
  await plain.until('says what version 2 waits for', ({ versions }) =>
    versions.some(({ version, reason }) => version === 2 && /stale/.test(reason ?? ''))
  )
  const why = await plain.control.why()
  expect(why.versions.find(({ version }) => version === 2)?.summary).toMatch(/trust metadata are stale/)
  expect((await plain.status()).problems.join()).toContain('instar network renew')
  expect(await increment(plain)).toBeGreaterThan(before)
  expect((await plain.status()).running.version).toBe(1)

  await signer.stop()
  await signer.start({ words: ['--online-keys', onlineKeys] })
  await plain.until('is fresh again, and upgrades', status => status.trust.fresh && status.running.version === 2)
  const { trust } = await signer.status()
  expect(trust.renewal).toMatchObject({ signer: 0, signers: 1 })
  expect(Date.parse(trust.renewal!.next!)).toBeGreaterThan(Date.now() + 3 * 86_400_000)
})

test('the audit log of a running and of a stopped peer can be verified, and the result names a changed line', async () => {
  const verify = async (peer: LocalPeer) => runInstar(['log', '--check', '--data', peer.dataDirectory, '--json'])
  const running = await verify(signer)
  expect(running).toMatchObject({ code: 0, err: '' })
  expect(JSON.parse(running.out)).toMatchObject({ whole: true, first: 1, tornBytes: 0 })
  await signer.kill()
  expect(await verify(signer)).toMatchObject({ code: 0, err: '' })
  const [name] = await readdir(join(signer.dataDirectory, 'audit'))
  const path = join(signer.dataDirectory, 'audit', name!)
  const text = await readFile(path, 'utf8')
  const events = text
    .split('\n')
    .slice(0, -1)
    .map(line => JSON.parse(line) as { event: string; why?: string })
  expect(events.filter(({ event }) => event === 'signed').map(({ why }) => why)).toContain('join')
  const line = events.findIndex(({ event }) => event === 'signed')
  await writeFile(path, text.replace('"event":"signed"', '"event":"sigmed"'))
  const changed = await verify(signer)
  expect(changed.code).toBe(1)
  expect(changed.out).toContain(`${name}, line ${line + 1}`)
  // The peer also stores the number of lines, so it notices that the last line is missing.
  await writeFile(path, text.split('\n').slice(0, -2).join('\n') + '\n')
  expect((await verify(signer)).out).toMatch(/the log ends with line \d+, but the peer has written line \d+/)
  const shown = await runInstar(['log', '--audit', '-n', '3', '--data', signer.dataDirectory])
  expect(shown.out.trim().split('\n')).toHaveLength(3)
})
