// A peer that lacks code or configuration must have a way forward, and must not delay the others.

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { relay } from '../fixtures/relay.js'
import { deadlineMs, readVersionsRun, timing, untilCommitted } from './late-peers.js'

const instar = (peer: LocalPeer, ...words: string[]) => runCliCaptured([...words, '--data', peer.dataDirectory])

async function twoPeers(module: string): Promise<[LocalPeer, LocalPeer]> {
  await createNetwork({ classes: [fixtureModule(module)] })
  const peers = await network.startPeers(['one', 'two'], { timing })
  for (const peer of peers) await peer.until('sees the other', ({ peers }) => peers[0]?.served !== undefined)
  return peers as [LocalPeer, LocalPeer]
}

test('a late peer needs only the code of the last patch, and its status names the command that adds it', async () => {
  const [ahead, away] = await twoPeers('counter')
  const at = async () => (await network.client()).object(counter, away.id, { version: 1, deadlineMs })
  await (await at()).increment()
  await away.stop()
  for (const [i, name] of ['counter-by-two', 'counter-by-ten'].entries()) {
    await network.upgrade(ahead, { modules: [fixtureModule(name)], stable: '0s' })
    await ahead.control.approve(i + 2)
    await untilCommitted(ahead, i + 2)
  }
  expect((await instar(ahead, 'status')).out).toMatch(/keeps +the code since version 1, because .* may still run/)
  const announced = async () =>
    Buffer.concat((await ahead.control.announcements()).map(each => each.envelope)).toString()
  await expect.poll(announced, { timeout: deadlineMs }).toContain('"floor":3')
  const file = join(network.directory, 'versions')
  await instar(ahead, 'network', 'export', file, '--no-bundles')
  await ahead.stop()
  await instar(away, 'network', 'import', file)
  await away.start()
  await away.until('asks', ({ problems }) => /`instar peer add-bundle <path>` .* version 3/.test(problems.join()))
  for (const version of [2, 3]) await away.control.approve(version)
  expect((await instar(away, 'peer', 'add-bundle', fixtureModule('relay'))).err).toContain('not the code of any')
  const proposal = join(network.directory, 'upgrade-1')
  expect((await instar(away, 'peer', 'add-bundle', proposal, '--dry-run')).out).toContain('of version 2')
  expect((await instar(away, 'peer', 'add-bundle', fixtureModule('counter-by-ten'))).out).toContain('of version 3')
  await untilCommitted(away, 3)
  expect(await readVersionsRun(away)).toEqual([1, 3])
  expect(await (await at()).increment()).toBe(11)
})

test('a patch arrives at a peer that is down, although the code of its running version exists nowhere', async () => {
  await createNetwork({ classes: [fixtureModule('counter')] })
  const [peer] = (await network.startPeers(['one'], { timing })) as [LocalPeer]
  const at = async () => (await network.client()).object(counter, peer.id, { version: 1, deadlineMs })
  await (await at()).increment()
  const patch = await network.buildUpgrade(peer, {
    modules: [fixtureModule('counter-by-ten')],
    stable: '0s',
    schedule: 'eager'
  })
  await peer.stop()
  await rm(join(peer.dataDirectory, 'bundles'), { recursive: true })
  await peer.start()
  await network.publish(peer, patch)
  await peer.until('commits the patch', ({ versions }) => versions.at(-1)?.phase === 'committed', 150_000)
  expect(await (await at()).increment()).toBe(11)
})

test('the plan lists a new configuration value, and a peer that lacks it still answers the patched peers', async () => {
  const [ready, lacking] = await twoPeers('relay')
  await runInstar(['service', 'config', '--set', 'REGION', '--data', ready.dataDirectory], {}, 'north')
  const folder = await network.buildUpgrade(ready, { modules: [fixtureModule('relay-with-config')] })
  const { out } = await instar(ready, 'proposal', 'show', join(folder, 'proposal.json'))
  expect(out.match(/New requirement: [\w ]+/g)).toEqual(['New requirement: the value REGION '])
  await network.publish(ready, folder)
  await untilCommitted(ready, 2)
  await lacking.until('reports the value', ({ problems }) => problems.join().includes('REGION'))
  const client = await network.client()
  await client.object(relay, lacking.id, { version: 1, deadlineMs }).remember('behind')
  expect(await client.object(relay, ready.id, { version: 2, deadlineMs }).ask(lacking.id)).toBe('behind')
})
