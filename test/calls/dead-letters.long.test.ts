import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { branchAt, connectClient, untilDelivered } from './payments.js'

test('calls that throw at their receiver are a problem, also after a kill, until the operator drops or retries them', async () => {
  await createNetwork({ classes: [fixtureModule('branch-closed')] })
  const [sender, receiver] = (await network.startPeers(['sender', 'receiver'])) as [LocalPeer, LocalPeer]
  const run = (...words: string[]) => runInstar([...words, '--data', sender.dataDirectory])
  const letters = async (...words: string[]) => (await run('service', 'dead-letters', ...words)).out
  const reported = () =>
    sender.until('reports both calls', ({ problems }) => problems.join().includes('queue has 2 calls'))
  await connectClient()
  for (const amount of [3, 5]) await branchAt(sender).pay(receiver.id, amount)
  await reported()
  await sender.kill()
  await sender.start()
  await reported()
  expect((await run('status', '--check')).code).toBe(1)
  const [, first = ''] =
    /^(\w+) .*Branch.deposit .* error +no +OutOfContract: .*till is closed/m.exec(await letters()) ?? []

  expect(await letters('--drop', first)).toContain('Dropped 1 call.')
  await branchAt(receiver).deposit(-100)
  expect(await letters('--retry', '--to', receiver.id)).toContain('Moved 1 call to the outbox.')
  await untilDelivered(sender, 1)
  expect(await branchAt(receiver).balance()).toBe(-95)
  expect((await run('status', '--check')).code).toBe(0)
})
