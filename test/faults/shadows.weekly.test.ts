// While a peer serves two versions, a *shadow* method repeats each command of one version on the other version's state (§7). In these
// tests, a shadow throws, hangs, loops, exits or returns a wrong result.
// - Until version 2 is committed, a faulty shadow must not make a call to version 1 fail.
// - The peer must stop using the faulty simulation object, and report why.
// - The peer must keep all acknowledged data, and must complete the upgrade once the fault is removed.

import type { PeerStatus } from '@instar/node/control'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { sampleCases } from '../draw.js'
import type { LedgerCallers } from '../fixtures/ledger/callers.js'
import { startSteadyLoad, type SteadyLoad } from './keep-adding.js'
import { approveAgain, hasUpgraded, isServing, phaseOf, recoverAsOperator } from './recover.js'
import { createPeerFixture, type FaultSetup, type PeerFixture } from './stage.js'

const timing = { retryMinMs: 200, retryMaxMs: 30_000, stallMs: 3000, heapMiB: 96, memoryMiB: 512 }
const patienceMs = 120_000
const reasonOf = ({ versions }: PeerStatus): string => versions.find(each => each.version === 2)?.reason ?? ''
const sinceOf = ({ versions }: PeerStatus) => versions.find(each => each.version === 2)?.since

let load: SteadyLoad | undefined
afterEach(() => load?.stop())

function useStage(name: string, setting: FaultSetup) {
  const results: string[] = []
  let tried = 0
  let passed = 0
  let stage: PeerFixture
  beforeAll(async () => {
    stage = await createPeerFixture({ ...setting, timing })
  })
  afterAll(async () => {
    console.log(`shadows, ${name}: ${tried} tried, ${passed} passed\n${results.join('\n')}`)
    await stage.stop()
  })

  return {
    get stage() {
      return stage
    },
    get peer() {
      return stage.peer
    },
    async begin(planted: string): Promise<LedgerCallers> {
      tried++
      const callers = await stage.reset({ env: { NODE_ENV: `planted: ${planted}` } })
      load = startSteadyLoad(stage.peer, callers, { alsoNew: setting.from !== 'version 1' })
      return callers
    },
    /** Makes the shadow of the future simulation object fail twice. The peer loads the object again after the first failure. */
    async failTwice(callers: LedgerCallers, planted: string): Promise<void> {
      const { peer } = stage
      const before = await peer.status()
      expect(await callers.add(peer, 1, poison), planted).toBeDefined()
      await peer.until(
        'serves version 2 again',
        status => sinceOf(status) !== sinceOf(before) && status.served?.[1] === 2 && isServing(status),
        patienceMs
      )
      expect(await callers.add(peer, 1, poison), planted).toBeDefined()
    },
    async expectEnd(planted: string, ends: RegExp, reason: RegExp): Promise<void> {
      const status = await stage.peer.until(
        `stands, ${planted}`,
        each => ends.test(phaseOf(each) ?? '') && isServing(each),
        patienceMs
      )
      expect(reasonOf(status), planted).toMatch(reason)
      await load?.check(planted)
      results.push(`${planted}: ${phaseOf(status) ?? ''}, ${reasonOf(status)}`)
    },
    async expectRecovery(callers: LedgerCallers, planted: string): Promise<void> {
      const { peer } = stage
      await peer.stop()
      await peer.start()
      load = startSteadyLoad(peer, callers, { alsoNew: true })
      await approveAgain(peer)
      await recoverAsOperator(peer, hasUpgraded, planted)
      await load.check(`${planted}, gone`)
      passed++
    },
    ends(what: string): void {
      results.push(what)
      passed++
    }
  }
}

const poison = { isPoison: true, timeoutMs: 60_000 } as const
const over = /took longer than 1000 ms/

/**
 * Faults in the code that repeats version 1 commands on version 2's state. The peer must report `reason` when it stops serving version 2.
 */
const before = [
  { what: 'throws', reason: /failed in \$add: planted: it stumbles/ },
  { what: 'loops', reason: /event loop was blocked/ },
  { what: 'exits', reason: /code 9/ }
]

describe('a twin whose shadow', () => {
  const suite = useStage('a twin on probation', {
    module: 'ledger/v2-twin-faulty',
    from: 'version 1',
    stable: '0s',
    probation: '8s'
  })

  // The trial of a twin below has a case for each kind of fault.
  const cases = [...before, { what: 'answers wrongly', reason: /the arguments of the equivalent enter/ }]
  it.each(sampleCases('shadows on probation', cases))(
    '$what twice on probation is withdrawn, and the calls still succeed',
    async ({ what, reason }) => {
      const planted = `${what} in $add`
      const callers = await suite.begin(planted)
      await suite.stage.publish()
      await suite.peer.until('is on probation', status => phaseOf(status) === 'probation', patienceMs)
      await suite.failTwice(callers, planted)
      await suite.expectEnd(planted, /^introduceFailed$/, reason)
      await suite.expectRecovery(callers, planted)
    }
  )
})

describe('a shadowed simulation object whose shadow', () => {
  const suite = useStage('the shadowed model, waiting', {
    module: 'ledger/v2-shadowed-faulty',
    back: 'transform',
    from: 'waiting',
    stable: '0s'
  })

  const cases = [...before, { what: 'hangs', reason: over }]
  it.each(sampleCases('waiting shadows', cases))(
    '$what twice is withdrawn, and the calls still succeed',
    async ({ what, reason }) => {
      const planted = `${what} in $add`
      const callers = await suite.begin(planted)
      await suite.failTwice(callers, planted)
      await suite.expectEnd(planted, /^introduceFailed$/, reason)
      await suite.expectRecovery(callers, planted)
    }
  )
})

describe.each([
  { module: 'ledger/v2-twin-faulty', cells: ['throws', 'answers wrongly', 'loops', 'exits', 'hangs'] },
  {
    module: 'ledger/v2-shadowed-faulty',
    back: 'transform' as const,
    cells: sampleCases('shadows on trial', ['throws', 'loops'])
  }
])('the past simulation object of $module on trial', ({ cells, ...given }) => {
  const suite = useStage(`trial of ${given.module}`, { ...given, from: 'trial', stable: '1h' })
  const reasons: Readonly<Record<string, RegExp>> = {
    throws: /failed in \$enter: planted: it stumbles/,
    'answers wrongly': /the arguments of the equivalent add/,
    loops: /event loop was blocked/,
    exits: /code 9/,
    hangs: /took longer than the call's remaining/
  }

  it.each(cells)('makes the peer roll back if its shadow %s, and every acknowledged call is kept', async what => {
    const planted = `${what} in $enter`
    const callers = await suite.begin(planted)
    // Two failures end the trial. Fewer calls can cause them, because the client retries.
    for (let times = 0; times < 2 && phaseOf(await suite.peer.status()) === 'trial'; times++)
      await callers.add(suite.peer, 2, { isPoison: true, timeoutMs: what === 'hangs' ? 3000 : 15_000 })
    await suite.expectEnd(planted, /^rolledBack$/, reasons[what] ?? /^$/)
    await suite.expectRecovery(callers, planted)
  })
})

describe('the past simulation object of a committed twin', () => {
  const suite = useStage('committed', { module: 'ledger/v2-twin-faulty', from: 'committed', stable: '0s' })

  it.each([
    { what: 'throws', cause: /failed in \$enter: planted: it stumbles/ },
    { what: 'hangs', cause: /took longer than the call's remaining/ }
  ])('stays if its shadow $what, and a restart does not end the problem', async ({ what, cause }) => {
    const planted = `${what} in $enter`
    const callers = await suite.begin(planted)
    expect(await callers.add(suite.peer, 2, { isPoison: true, timeoutMs: 3000 }), planted).toBeUndefined()
    await load?.check(planted)
    await suite.peer.stop()
    await suite.peer.start()
    const { served, problems } = await suite.peer.until('serves', isServing)
    expect([served, problems.join()]).toEqual([[1, 2], expect.stringMatching(cause)])
    await callers.check(suite.peer, `${planted}, after a start`)
    suite.ends(planted)
  })

  it('is retired if its shadow blocks the host, and the call still succeeds', async () => {
    const planted = 'loops in $enter'
    const callers = await suite.begin(planted)
    await load?.stop()
    expect(await callers.add(suite.peer, 2, poison), planted).toBeDefined()
    await suite.peer.until('has retired version 1', status => status.served?.[0] === 2 && isServing(status), patienceMs)
    const refused: unknown[] = []
    await callers.add(suite.peer, 1, { timeoutMs: 4000, onError: error => refused.push(error) })
    expect(String(refused[0]), planted).toMatch(/its host process ended/)
    // The whole cause can quote the service, so it is for the operator.
    expect((await suite.peer.status()).problems.join()).toMatch(/Version 1 is no longer served.*event loop was blocked/)
    for (let i = 0; i < 5; i++) await callers.add(suite.peer, 2)
    await callers.check(suite.peer, planted)
    await suite.peer.stop()
    await suite.peer.start()
    await suite.peer.until('serves', isServing)
    await callers.check(suite.peer, `${planted}, after a start`)
    suite.ends(`${planted}: ${String(refused[0])}`)
  })

  it('that exits on every call of one caller fails no call of other callers', async () => {
    const planted = 'exits in $enter'
    const callers = await suite.begin(planted)
    await callers.add(suite.peer, 2, { isPoison: true, timeoutMs: 4000 })
    const status = await suite.peer.until('serves', isServing)
    expect(status.host.restarts).toBeGreaterThan(0)
    await load?.check(planted)
    expect((await suite.peer.status()).running.version).toBe(2)
    suite.ends(`${planted}: ${status.host.restarts} restarts`)
  })
})
