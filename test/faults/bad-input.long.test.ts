import { runInstar } from '@instar/cli/testing'
import { describe, expect, test } from 'vitest'
import { fetchMetrics } from '../fixtures/metrics.js'
import {
  call,
  client,
  count,
  deadlineMs,
  expectCallFails,
  expectFaultsCauseNoRestart,
  other,
  peer,
  useFaultyClass,
  v1
} from './bad-input.js'

useFaultyClass()

/** Each of these methods crashes the host. On a busy machine, the peer may report the host as unresponsive before its memory runs out. */
const fatal = [
  ['loop', 'query', 'HostStalled'],
  ['loopInCommand', 'command', 'HostStalled'],
  ['fillHeap', 'query', 'HostStalled|OutOfMemory'],
  ['fillBuffers', 'command', 'HostStalled|OutOfMemory']
] as const

describe('faulty code', () => {
  test('in the object causes an error only for its caller', async () => {
    await call(v1, 'add', 'command')
    await expectFaultsCauseNoRestart(v1)
    // `loop` comes last, so that its ban has not expired at the check below.
    for (const [method, kind, fault] of fatal.toReversed())
      await (
        await expectCallFails(v1, method, kind, 'OutOfContract')
      )(fault)
    expect(await call(v1, 'add', 'command')).toBe(2)
    // After a call has crashed the host, the peer refuses that call for a while, to protect the next host.
    const { restarts } = (await peer.status()).host
    await expect(call(v1, 'loop', 'query')).rejects.toMatchObject({
      code: 'MethodBanned'
    })
    expect((await peer.status()).host.restarts).toBe(restarts)
    const counted = (await fetchMetrics(peer)).split('\n')
    expect(counted).toContain('instar_faults_total{class="Bad",version="1",method="loop",kind="HostStalled"} 1')
    expect(counted).toContainEqual(
      expect.stringMatching(/^instar_calls_total\{class="Bad",version="1",kind="query",outcome="OutOfContract"\} [1-9]/)
    )
    expect(counted).toContain(`instar_host_restarts_total ${restarts}`)
    const { out } = await runInstar(['why', '--data', peer.dataDirectory])
    expect(out).toMatch(
      /Bad v1, loop: HostStalled once .* ago, during a call of \S+: its event loop was blocked for \d+ ms/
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
})
