// These tests run the scheduling functions shown in the guide, to keep the guide correct.

import { execFile } from 'node:child_process'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createLocalNetwork, loadSchedule, type LocalNetwork, type LocalPeer, runInstar } from '@instar/cli/testing'
import { intSet } from '@instar/examples'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

const zones = ['Europe/Berlin', 'America/New_York', 'Asia/Kolkata'] as const

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-schedules-'))
  await symlink(join(import.meta.dirname, '../../node_modules'), join(folder, 'node_modules'))
  await write('package.json', '{ "type": "module" }')
  const guide = await readFile(new URL('../../docs/reference/scheduling-functions.md', import.meta.url), 'utf8')
  for (const [, name = '', code = ''] of guide.matchAll(/^```ts\n\/\/ (\S+)\n([\s\S]*?)^```/gm)) await write(name, code)
})
afterAll(() => rm(folder, { recursive: true }))

test('the test in the guide passes', async () => {
  const args = ['--test-reporter=tap', 'europe-first.test.ts']
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: folder })
  expect(stdout).toContain('# pass 2')
})

test('the second example of the guide combines built-in strategies', async () => {
  const decide = await loadSchedule(join(folder, 'large-at-night.ts'))
  const self = { stateBytes: 2e9, groups: ['north'] }
  const now = '2030-01-05T01:30:00Z'
  expect(await decide()).toMatchObject({ decision: 'upgrade' })
  expect(await decide({ self })).toMatchObject({ reason: 'window: opens Saturday 02:00 (Europe/Berlin)' })
  expect(await decide({ self, now, peers: [{ standing: 'upgrading' }] })).toMatchObject({ decision: 'upgrade' })
  expect(await decide({ self, now, peers: [{ standing: 'upgrading', groups: ['north'] }] })).toMatchObject({
    kind: 'peers'
  })
})

test('a module without a default function is refused', async () => {
  await expect(loadSchedule(await write('named.ts', 'export const schedule = () => 1'))).rejects.toThrow(
    /named\.ts cannot be loaded: its default export is not a function/
  )
})

test(`${2 + zones.length} peers in two regions and three time zones follow the function of the guide`, async () => {
  const network = await createNetwork()
  const start = async (name: string, region: string, TZ: string): Promise<LocalPeer> => {
    const peer = network.addPeer(name)
    await peer.start({ words: ['--label', `region=${region}`], env: { TZ } })
    return peer
  }
  const ada = await start('ada', 'eu', 'Europe/Berlin')
  const [ben, ...others] = await Promise.all([
    start('ben', 'eu', 'Asia/Kolkata'),
    ...zones.map((zone, i) => start(`us-${i}`, 'us', zone))
  ])
  for (const peer of others)
    await peer.until('knows the others', ({ peerCounts }) => peerCounts.admitted === 1 + others.length)
  await ben.control.hold('all')

  await network.upgrade(ada, { modules: [twinModule], schedule: join(folder, 'europe-first.ts') })
  await committed(ada)
  for (const peer of others) await waits(peer, 'Europe goes first: 50 % done')
  // The peer on hold first announces its rehearsal.
  await expect
    .poll(() => instar('why', '--data', others[0]!.dataDirectory), { timeout: 120_000 })
    .toMatch(/Europe goes first.*\n.*\(waiting\): an operator has put it on hold/)

  await ben.control.resume('all')
  for (const peer of network.peers) await committed(peer)
})

test('a peer answers all calls while its function loops, and its operator can overrule the function', async () => {
  const network = await createNetwork()
  const [peer] = (await network.startPeers(['one'])) as [LocalPeer]
  const set = (await network.client()).object(intSet, peer.id, { version: 1 })
  const schedule = await write('loops.ts', 'export default () => { for (;;); }')
  await network.upgrade(peer, { modules: [twinModule], schedule })

  const calls = { isOver: false, count: 0 }
  const retried = waits(peer, /retrying after [248]/).finally(() => (calls.isOver = true))
  for (; !calls.isOver; calls.count++) await set.insert(calls.count)
  await retried
  expect(await set.contains(calls.count - 1)).toBe(true)
  const [version] = (await peer.control.why()).versions
  expect(version?.gates.at(-1)?.reason).toContain('loops.mjs: it did not end within')

  await instar('peer', 'approve', '2', '--now', '--data', peer.dataDirectory)
  await committed(peer)
})

test('peers in three time zones obtain a function in three different ways, and make the same decision', async () => {
  const network = await createNetwork()
  const [one, two, three] = (await network.startPeers(['one', 'two', 'three'], {
    env: { TZ: zones[0] },
    timing: { introduceGraceMs: 1000, lookEveryMs: 500 }
  })) as [LocalPeer, LocalPeer, LocalPeer]
  for (const peer of [two, three]) {
    await peer.until('has joined', ({ joined }) => joined)
    await peer.stop()
  }
  const schedule = await write(
    'hours.ts',
    `import { wait } from '@instar/scheduler'\nexport default () => wait(String(new Date(0)))`
  )
  const reason = 'Thu Jan 01 1970 00:00:00 GMT+0000'
  await network.upgrade(one, { modules: [twinModule], schedule })
  await waits(one, reason)
  const [file, mirror] = [join(folder, 'network.tar'), join(folder, 'mirror')]
  await instar('peer', 'gc', '--data', one.dataDirectory)
  await instar('network', 'export', file, '--data', one.dataDirectory)
  await instar('network', 'export', '--mirror', mirror, '--data', one.dataDirectory)
  await one.stop()

  await instar('network', 'import', file, '--data', two.dataDirectory)
  await instar('network', 'import', mirror, '--data', three.dataDirectory)
  // Run one peer at a time, so that each must use its imported copy of the scheduling function instead of downloading it.
  for (const [peer, TZ] of [
    [two, zones[1]],
    [three, zones[2]]
  ] as const) {
    await peer.start({ env: { TZ } })
    await waits(peer, reason)
    await peer.stop()
  }
})

async function createNetwork(): Promise<LocalNetwork> {
  const network = await createLocalNetwork({ classes: [intSetModule(1)] })
  onTestFinished(() => network.stop())
  return network
}

async function write(name: string, text: string): Promise<string> {
  await writeFile(join(folder, name), text)
  return join(folder, name)
}

async function instar(...args: readonly string[]): Promise<string> {
  const { code, out, err } = await runInstar(args)
  expect(code, err).toBe(0)
  return out
}

function committed(peer: LocalPeer) {
  return peer.until('has committed version 2', ({ floor }) => floor === 2)
}

function waits(peer: LocalPeer, words: string | RegExp) {
  return peer.until(`waits: ${words}`, ({ versions }) =>
    versions.some(({ reason = '' }) => (typeof words === 'string' ? reason.includes(words) : words.test(reason)))
  )
}
