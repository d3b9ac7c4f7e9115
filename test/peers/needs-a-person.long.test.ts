// When other peers are unreachable or delay an upgrade, `instar status` reports a problem and recommends a command. These tests check both
// the problem and the command.
import { intSet } from '@instar/examples'
import { createLocalNetwork, LocalPeer, runInstar, type LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { intSetModule, twinModule } from '../fixtures/modules.js'

const timing = { lostAfterMs: 1000, lookEveryMs: 500 }
const shortName = ({ id }: LocalPeer): string => `…${id.slice(-8)}`

let network: LocalNetwork
let first: LocalPeer
let second: LocalPeer
let third: LocalPeer

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  ;[first, second] = (await network.startPeers(['first', 'second'], { timing })) as [LocalPeer, LocalPeer]
})
afterAll(async () => {
  await second.stop()
  await network.stop()
})

async function runProposed(problem: string, command: 'gone' | 'revoke'): Promise<void> {
  const words = new RegExp(`\`instar (member ${command} [^\`]*) --keys <dir>\``).exec(problem)?.[1]?.split(' ') ?? []
  const to = ['--data', first.dataDirectory, '--keys', network.keysDirectory, '--yes', '--wait', '0s']
  const { code, err } = await runInstar([...words, ...to, '--out', `${network.directory}/${command}.json`])
  expect([code, words.length > 1], `${problem}: ${err}`).toEqual([0, true])
}

const untilProblem = async (peer: LocalPeer, pattern: RegExp): Promise<string> => {
  const { problems } = await peer.until(`says ${pattern}`, status => status.problems.some(each => pattern.test(each)))
  return problems.find(each => pattern.test(each)) ?? ''
}
const untilWell = (peer: LocalPeer) => peer.until('has no problem', ({ problems }) => problems.length === 0)

test('peers whose addresses have all changed report that they are alone, and a ticket connects them again', async () => {
  const client = await network.client()
  await client.object(intSet, second.id, { version: 1, deadlineMs: 30_000 }).insert(7)
  await Promise.all([first.stop(), second.stop()])
  // Each restart picks a new port, so the peers cannot find each other.
  await Promise.all([first.start(), second.start()])
  await Promise.all([first, second].map(peer => untilProblem(peer, /reaches no other peer since .*refused/)))

  const { id, dataDirectory } = second
  await second.stop()
  second = new LocalPeer('second', dataDirectory, () => first.control.ticket())
  await second.start()
  await Promise.all([first, second].map(untilWell))
  expect(second.id).toBe(id)
  const again = await network.client()
  expect(await again.object(intSet, id, { version: 1, deadlineMs: 30_000 }).contains(7)).toBe(true)
})

test('the status names a killed peer and the command that declares it gone, and so does an upgrade that waits for it', async () => {
  third = network.addPeer('third')
  await third.start({ timing })
  await first.until('knows the third', ({ peerCounts }) => peerCounts.admitted === 2)
  await third.kill()
  const name = shortName(third)
  await untilProblem(first, new RegExp(`cannot reach ${name}. It has been silent since .*\`instar member gone ${name}`))
  expect((await first.status()).peers.find(({ peer }) => peer === third.id)).toMatchObject({ reachable: false })
  const { code, out } = await runInstar(['status', '--check', '--json', '--data', first.dataDirectory])
  expect([code, out.includes(`instar member gone ${name}`)]).toEqual([1, true])

  // Use a twin upgrade, which needs no new process to upgrade or to roll back.
  await network.upgrade(second, { modules: [twinModule], schedule: 'manual', deadline: '1h', stable: '1h' })
  const waits = await untilProblem(first, new RegExp(`^Version 2 waits here for ${name}. It has been silent since`))
  expect(waits).toMatch(/The wait ends at \S+Z at the latest/)
  await untilProblem(first, /^Version 2 is due here by .*`instar peer approve 2`/)
  const [version] = (await first.control.why()).versions
  expect(version?.deadline?.then).toMatch(/nothing changes.*`instar peer approve 2`/)
  expect(version?.gates.find(({ gate }) => gate === 'schedule')?.ends).toMatch(/until \S+Z at the latest/)

  await runProposed(waits, 'gone')
  await first.until('no longer waits', ({ problems }) => !problems.join().includes(name))
})

test('the status names peers whose failures stop a version, and `why` names the command that excludes them', async () => {
  await third.start()
  await third.until('serves version 2', ({ served }) => served?.[1] === 2)
  for (const peer of [first, second]) {
    await peer.until('may go', ({ versions }) => versions.some(({ phase }) => phase === 'waiting'))
    await peer.control.approve(2, { now: true })
    await peer.until('is on trial', ({ versions }) => versions.some(({ phase }) => phase === 'trial'))
    await peer.control.rollBack(2)
  }
  await untilProblem(third, /^Version 2 has failed at …\w+(,| and) …\w+: .*`instar resume 2`/)
  const { out } = await runInstar(['why', '--data', third.dataDirectory])
  expect(out).toMatch(/health +closed .*`instar member revoke \S+ \S+ --keys <dir>` excludes all of them/i)
  await runProposed(out, 'revoke')
  await third.until('ignores their reports', ({ problems }) => !problems.join().includes('has failed at'))
  await third.control.approve(2, { now: true })
  await third.until('is on trial', ({ versions }) => versions.some(({ phase }) => phase === 'trial'))
})
