import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import type { QueuedCallSummary } from '@instar/node/control'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'

let network: LocalNetwork
let client: Awaited<ReturnType<LocalNetwork['client']>>
let sender: LocalPeer
let receiver: LocalPeer

beforeEach(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('branch-fragile')] })
  ;[sender, receiver] = (await network.startPeers(['sender', 'receiver'])) as [LocalPeer, LocalPeer]
  client = await network.client()
})
afterEach(() => network.stop())

const at = (peer: LocalPeer) => client.object(branch, peer.id, { version: 1, deadlineMs: 60_000 })
const run = (...args: string[]) => runInstar(['service', 'outbox', ...args, '--data', sender.dataDirectory])
const outbox = async (...args: string[]) => (await run(...args)).out
const listed = async () => (JSON.parse(await outbox('--json')) as { calls: QueuedCallSummary[] }).calls

test('an operator removes the calls to a receiver that is gone', async () => {
  await receiver.kill()
  for (const amount of [1, 2]) await at(sender).pay(receiver.id, amount)
  expect(await outbox()).toMatch(new RegExp(`${receiver.id} +Branch.deposit +1 `))
  expect(await outbox('--to', sender.id)).toContain(`No call to ${sender.id} is queued.`)
  expect((await run('--remove')).err).toContain('Give either the ids of calls or --to.')
  expect(await outbox('--remove', 'unknown')).toContain('Removed nothing')
  expect(await outbox('--remove', '--to', receiver.id)).toContain('Removed 2 calls')
  await sender.kill()
  await sender.start()
  await sender.until('serves', ({ host }) => host.outbox !== undefined)
  expect(await listed()).toEqual([])
})

test('an operator removes a call that crashes a busy receiver, and the next call runs', async () => {
  const quiet = new AbortController()
  const traffic = (async () => {
    while (!quiet.signal.aborted) await at(receiver).balance().then(pauseBetweenCalls, pauseBetweenCalls)
  })()
  for (const amount of [13, 5]) await at(sender).pay(receiver.id, amount)
  await sender.until('warns', ({ problems }) => problems.some(each => each.includes('instar service outbox --remove')))
  const [first] = await listed()
  expect(first).toMatchObject({ method: 'deposit', lastError: 'MethodBanned' })
  expect(await outbox('--remove', first!.id)).toContain('Removed 1 call:')
  await sender.until('has no problem', ({ problems }) => problems.length === 0)
  quiet.abort()
  await traffic
  // The restart lifts the ban.
  await receiver.kill()
  await receiver.start()
  await sender.until('has delivered the second call', ({ host }) => host.outbox?.delivered === 1)
  client = await network.client()
  expect(await at(receiver).balance()).toBe(5)
})
