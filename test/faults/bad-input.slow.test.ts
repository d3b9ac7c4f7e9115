import { CallError, type CallErrorCode } from '@instar/core'
import type { Client } from '@instar/client'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { metricsOf } from '../fixtures/metrics.js'
import { fixtureModule } from '../fixtures/modules.js'
import { runsEverything } from '../fixtures/selection.js'

/** These tests call methods that throw, hang, return wrong results, exhaust memory or call each other in a loop (R12, P2). */
let network: LocalNetwork
let client: Client
let peer: LocalPeer
let other: LocalPeer

const timing = { stallMs: 3000, heapMiB: 64, memoryMiB: 600, retryMinMs: 100 }
const deadlineMs = 40_000

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('faulty/bad-class')] })
  ;[peer, other] = (await network.startPeers(['peer', 'other'], { timing })) as [LocalPeer, LocalPeer]
  for (const each of [peer, other]) await each.until('serves', ({ served }) => served !== undefined)
  client = await network.client()
})
afterAll(() => network.stop())

interface Side {
  readonly version: number
  readonly className: string
  readonly role: 'object' | 'past' | 'future'
}

const v1: Side = { version: 1, className: 'Bad', role: 'object' }
const future: Side = { version: 2, className: 'Worse', role: 'future' }
const v2: Side = { version: 2, className: 'Worse', role: 'object' }
const past: Side = { version: 1, className: 'Bad', role: 'past' }

const call = ({ version, className }: Side, method: string, kind: 'query' | 'command', ms = deadlineMs) =>
  client.call(peer.id, { className, version, method, kind, args: [], deadlineMs: ms })

const count = (side: Side) => call(side, 'count', 'query') as Promise<number>

/**
 * Asserts that the call fails with this error, and before its deadline. Returns a function that checks the consequences: the call has
 * changed nothing, the peer still runs, and `instar why` names the method.
 */
async function expectRefused(side: Side, method: string, kind: 'query' | 'command', code: CallErrorCode, ms?: number) {
  const before = await count(side)
  const pid = peer.pid
  const error = await call(side, method, kind, ms).catch((thrown: unknown) => thrown)
  expect(error, method).toBeInstanceOf(CallError)
  expect(error, method).toMatchObject({ code })
  expect((error as CallError).message).toContain(method)
  return async (kind: string = code) => {
    expect(await count(side), method).toBe(before)
    expect(peer.pid).toBe(pid)
    const { className, version, role } = side
    const fault = { class: className, version, role, method, kind: expect.stringMatching(`^(${kind})$`) as string }
    // The caller can reach its deadline a moment before the peer notices the fault, so try several times.
    await expect
      .poll(async () => (await peer.control.why()).faults, { message: method })
      .toContainEqual(expect.objectContaining(fault))
  }
}

const harmless = [
  ['never', 'query', 'DeadlineExceeded', 500],
  ['neverInCommand', 'command', 'DeadlineExceeded', 500],
  ['throws', 'query', 'OutOfContract', deadlineMs],
  ['throwsInCommand', 'command', 'OutOfContract', deadlineMs],
  ['answersWrongly', 'query', 'OutOfContract', deadlineMs],
  ['answersACircle', 'command', 'OutOfContract', deadlineMs],
  ['answersTooMuch', 'command', 'OutOfContract', deadlineMs]
] as const

/** Each of these methods crashes the host. On a busy machine, the peer may report the host as unresponsive before its memory runs out. */
const fatal = [
  ['loop', 'query', 'HostStalled'],
  ['loopInCommand', 'command', 'HostStalled'],
  ['fillHeap', 'query', 'HostStalled|OutOfMemory'],
  ['fillBuffers', 'command', 'HostStalled|OutOfMemory']
] as const

async function expectHarmless(side: Side): Promise<void> {
  const { restarts } = (await peer.status()).host
  for (const [method, kind, code, ms] of harmless) await (await expectRefused(side, method, kind, code, ms))()
  expect((await peer.status()).host.restarts).toBe(restarts)
}

describe('faulty code', () => {
  test('in the object causes an error only for its caller', async () => {
    await call(v1, 'add', 'command')
    await expectHarmless(v1)
    // `loop` comes last, so that its ban has not expired at the check below.
    for (const [method, kind, fault] of fatal.toReversed())
      await (
        await expectRefused(v1, method, kind, 'OutOfContract')
      )(fault)
    expect(await call(v1, 'add', 'command')).toBe(2)
    // After a call has crashed the host, the peer refuses that call for a while, to protect the next host.
    const { restarts } = (await peer.status()).host
    await expect(call(v1, 'loop', 'query')).rejects.toMatchObject({
      code: 'MethodBanned'
    })
    expect((await peer.status()).host.restarts).toBe(restarts)
    const counted = (await metricsOf(peer)).split('\n')
    expect(counted).toContain('instar_faults_total{class="Bad",version="1",method="loop",kind="HostStalled"} 1')
    expect(counted).toContainEqual(
      expect.stringMatching(/^instar_calls_total\{class="Bad",version="1",kind="query",outcome="OutOfContract"\} [1-9]/)
    )
    expect(counted).toContain(`instar_host_restarts_total ${restarts}`)
    const { out } = await runInstar(['why', '--data', peer.dataDirectory])
    expect(out).toMatch(
      /Bad v1, loop: HostStalled once .* ago, during a call of …\w+: its event loop was blocked for \d+ ms/
    )
  })

  test('that calls itself through another peer gets an error at once', async () => {
    const asked = client.call(peer.id, {
      ...v1,
      method: 'around',
      kind: 'query',
      args: [other.id, peer.id],
      deadlineMs
    })
    await expect(asked).rejects.toMatchObject({
      code: 'TooManyHops',
      message: expect.stringContaining(
        `Bad.around at …${other.id.slice(-8)} → Bad.around at …${peer.id.slice(-8)} → Bad.around`
      ) as string
    })
    expect((await peer.control.why()).faults).toContainEqual(
      expect.objectContaining({ class: 'Bad', version: 1, method: 'around', kind: 'TooManyHops' })
    )
    expect(await count(v1)).toBe(2)
  })

  test.runIf(runsEverything)(
    'in a future simulation object causes an error only for its caller, and does not affect the running version',
    async () => {
      // With health checks, these errors would make the version fail.
      const modules = [fixtureModule('faulty/bad-upgrade')]
      await network.upgrade(peer, { modules, schedule: 'manual', stable: '0s', health: 'off' })
      const introduced = () => peer.until('serves version 2', ({ served }) => served?.[1] === 2)
      await introduced()
      await expectHarmless(future)
      await (
        await expectRefused(future, 'loop', 'query', 'OutOfContract')
      )('HostStalled')
      await introduced()
      await expectRefused(future, 'fillBuffers', 'command', 'OutOfContract')
      await peer.until('leaves version 2 out', ({ problems }) =>
        problems.join().includes('not served here until the upgrade')
      )
      expect(await count(v1)).toBe(2)
    }
  )

  test.runIf(runsEverything)(
    'in a past simulation object and in the new object is reported in the same way',
    async () => {
      for (const each of [peer, other]) await each.control.approve(2)
      await peer.until(
        'has committed version 2',
        ({ running, versions }) =>
          running.version === 2 && versions.some(({ version, phase }) => version === 2 && phase === 'committed')
      )
      await expectHarmless(past)
      await expectHarmless(v2)
      await (
        await expectRefused(past, 'loop', 'query', 'OutOfContract')
      )('HostStalled')
      await (
        await expectRefused(v2, 'fillBuffers', 'command', 'OutOfContract')
      )('HostStalled|OutOfMemory')
      expect(await count(past)).toBe(2)
    }
  )
})
