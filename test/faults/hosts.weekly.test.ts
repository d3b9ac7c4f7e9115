// In these tests, the code of version 2 has a fault. The host that runs it hangs, loads slowly, answers slowly or crashes.
// - The fault happens in each phase of the upgrade, and while the peer rolls back.
// - Callers of version 1 must see no error.
// - The status must say what happened.
// - Without the fault, the upgrade must continue.

import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, describe, expect, it } from 'vitest'
import { sampleCases } from '../draw.js'
import type { LedgerCallers } from '../fixtures/ledger/callers.js'
import { misbehaviours } from '../fixtures/ledger/misbehaviour.js'
import { fixtureModule } from '../fixtures/modules.js'
import {
  expectRollbackAfterTwoCrashes,
  faultCase,
  faultyHostSetup,
  load,
  startCalling,
  useFaultSuite,
  version2ReasonOf,
  waitTimeoutMs,
  type FaultCase
} from './hosts.js'
import { describeBadTransform } from './misbehaving.js'
import { isServing, phaseOf } from './recover.js'
import { createPeerFixture, type PeerFixture } from './stage.js'

/** Makes a call that triggers the planted fault. It does not matter whether this call succeeds. */
const poison = (peer: LocalPeer, callers: LedgerCallers, timeoutMs = 4000) =>
  callers.add(peer, 2, { isPoison: true, timeoutMs })

/** Draws one cell for each outcome. The faulty transforms below have a case for each kind of fault. */
const drawCells = (...cells: FaultCase[]) =>
  sampleCases(cells.map(each => each.planted).join(), cells, each => each.ends.source)

describe('version 2, at its introduction,', () => {
  const suite = useFaultSuite('version 1', 'introduction', { probation: '4s', stable: '0s' })

  it.each(
    drawCells(
      faultCase('hangs in import', /^introduceFailed$/, /did not load its code within 10000 ms/),
      faultCase('hangs in import for real', /^introduceFailed$/, /did not load its code within 10000 ms/),
      faultCase('exits in import for real', /^introduceFailed$/, /code 9/),
      faultCase('loops in import for real', /^introduceFailed$/, /did not load its code within 10000 ms/),
      faultCase('fills the heap in import for real', /^introduceFailed$/, /memory|heap|SIG/),
      // This code exits shortly after loading. By then, the peer may already serve version 2 (phase `probation`).
      faultCase('exits later in import for real', /^introduceFailed$/, /code 9/),
      // This code fails only after the new host has taken over the state from the running host.
      faultCase('throws in initialize for real', /^introduceFailed$/, /it stumbles/),
      faultCase('takes its time in import for real', /^waiting$/)
    )
  )('does not affect the running host if its code $planted', async each => {
    const callers = await suite.begin(each)
    await suite.stage.publish()
    const { host, running } = await suite.expectEnd(each)
    expect(running.version).toBe(1)
    if (!each.planted.includes('later')) expect(host.restarts).toBe(0)
    await suite.expectRecovery(callers, each)
  })

  it.each(
    drawCells(
      faultCase('loops in future', /^introduceFailed$/, /event loop was blocked/),
      faultCase('exits in future', /^introduceFailed$/, /code 9/),
      faultCase('throws later in future', /^introduceFailed$/, /out of the event loop/),
      faultCase('hangs in future', /^waiting$/),
      faultCase('computes in future', /^waiting$/)
    )
  )('causes no failed call of version 1 if it $planted afterwards', each => failInFuture(suite, each))
})

describe('version 2, after its introduction,', () => {
  // On a busy machine, filling the heap takes so long that the peer would kill the host for its blocked event loop.
  const timing = { ...faultyHostSetup.timing, stallMs: 60_000 }
  const suite = useFaultSuite('version 1', 'a full heap', { probation: '4s', stable: '0s', timing })

  it('causes no failed call of version 1 if it fills the heap', () =>
    failInFuture(suite, faultCase('fills the heap in future', /^introduceFailed$/, /memory|heap/)))
})

describe('version 2, while it waits,', () => {
  const suite = useFaultSuite('waiting', 'waiting and switch')

  it.each(
    drawCells(
      faultCase('hangs in import', /^introduceFailed$/, /did not load its code within 10000 ms/),
      faultCase('exits in import', /^introduceFailed$/, /code 9/),
      faultCase('exits later in import', /^introduceFailed$/, /code 9/)
    )
  )('is abandoned if its peer restarts and its code $planted', async each => {
    const callers = await suite.begin(faultCase('nothing', each.ends), false)
    await suite.peer.stop()
    await suite.peer.start({ env: { NODE_ENV: `planted: ${each.planted}` } })
    // Call only version 1. The peer must still blame the crashes on version 2, because version 2 is the newest code in the host.
    startCalling(suite.peer, callers, { who: [{}, {}, {}] })
    const { running } = await suite.expectEnd(each)
    expect(running.version).toBe(1)
    await suite.expectRecovery(callers, each)
  })

  it.each(
    drawCells(
      faultCase('exits at once in end for real', /^failed$/, /code 9/),
      // This delayed exit happens after the upgrade has finished. A single crash does not fail the trial of version 2.
      faultCase('exits later in end for real', /^trial$/)
    )
  )('ends as expected if its transform $planted', async each => {
    const callers = await suite.begin(each)
    await suite.peer.control.approve(2)
    if (each.ends.test('trial'))
      await suite.peer.until(
        'has met the fault',
        ({ host }) => host.restarts > 0 && host.pid !== undefined,
        waitTimeoutMs
      )
    const { running } = await suite.expectEnd(each)
    expect(running.version).toBe(each.ends.test('trial') ? 2 : 1)
    await suite.expectRecovery(callers, each)
  })
})

describe('version 2, on trial,', () => {
  const suite = useFaultSuite('trial', 'trial and rollback')

  const crashes = [
    faultCase('loops in object', /^rolledBack$/, /event loop was blocked/),
    faultCase('fills the heap in object', /^rolledBack$/, /memory|heap|event loop was blocked/),
    faultCase('exits later in object', /^rolledBack$/, /code 9/),
    faultCase('throws later in object', /^rolledBack$/, /out of the event loop/)
  ]
  it.each(drawCells(...crashes))('rolls back by itself if it $planted twice', each =>
    expectRollbackAfterTwoCrashes(suite, each)
  )

  it.each(drawCells(faultCase('hangs in object', /^trial$/), faultCase('computes in object', /^trial$/)))(
    'stays if it $planted for two calls, and rolls back when the operator orders it',
    async each => {
      const callers = await suite.begin(each)
      for (let times = 0; times < 2; times++) await poison(suite.peer, callers, 6000)
      await suite.expectEnd(each)
      startCalling(suite.peer, callers)
      await suite.peer.control.rollBack(2)
      await suite.expectEnd({ ...each, ends: /^rolledBack$/, reason: /an operator/ })
      await suite.expectRecovery(callers, each)
    }
  )

  it.each(drawCells(faultCase('hangs in object', /^rolledBack$/), faultCase('loops in object', /^rolledBack$/)))(
    'rolls back while it $planted',
    async each => {
      const callers = await suite.begin(each)
      const call = poison(suite.peer, callers, 20_000)
      // Sleep to let the call begin, because there is no event to wait for.
      await new Promise(resolve => setTimeout(resolve, 500))
      await suite.peer.control.rollBack(2)
      await suite.expectEnd(each)
      await call
      await suite.expectRecovery(callers, each)
    }
  )

  it.each(
    drawCells(
      faultCase('throws in reverse for real', /^rollingBack$/, /rollback failed: .*it stumbles/),
      faultCase('hangs in reverse for real', /^rollingBack$/, /rollback failed: .*3000 ms/),
      faultCase('exits in reverse for real', /^rollingBack$/, /rollback failed: .*code 9/),
      faultCase('loops in reverse for real', /^rollingBack$/, /rollback failed: .*3000 ms/)
    )
  )('keeps serving if the rollback $planted, reports it, and rolls back when it can', async each => {
    const callers = await suite.begin(each)
    await suite.peer.control.rollBack(2)
    const { running, problems } = await suite.expectEnd(each)
    expect(running.version).toBe(2)
    expect(problems.join('\n')).toMatch(each.reason!)
    await suite.expectRecovery(callers, each)
  })
})

describe('version 2 with a probe, on trial,', () => {
  const suite = useFaultSuite('waiting', 'probes', { health: 'probe:entries/500ms/1500ms/2' })

  it('rolls back by itself if it answers its probes too slowly', async () => {
    const each = faultCase('takes its time in query for real', /^rolledBack$/, /missed 2 probes/)
    const callers = await suite.begin(each)
    await suite.peer.control.approve(2)
    await suite.expectEnd(each)
    await suite.expectRecovery(callers, each)
  })
})

describe('a rollback that always fails', () => {
  let stage: PeerFixture
  afterEach(() => stage.stop())
  afterEach(() => load?.stop())

  it('does not stop the upgrade to a version that supersedes the failed one', async () => {
    stage = await createPeerFixture({ ...faultyHostSetup, from: 'trial' })
    const { peer, network } = stage
    const callers = await stage.reset({ env: { NODE_ENV: 'planted: throws in reverse for real' } })
    startCalling(peer, callers, {})
    await peer.control.rollBack(2)
    await peer.until(
      'fails to roll back',
      status => version2ReasonOf(status).includes('rollback failed'),
      waitTimeoutMs
    )
    const repair = await network.buildUpgrade(peer, {
      modules: [fixtureModule('ledger/v3')],
      supersedes: 2,
      from: { 1: fixtureModule('ledger/v3-from-1') },
      back: 'none',
      stable: '0s',
      retireAfter: '1h'
    })
    await network.publish(peer, repair)
    await peer.until(
      'runs the repair',
      each => each.running.version === 3 && phaseOf(each, 3) === 'committed' && isServing(each),
      waitTimeoutMs
    )
    await load!.check('a repair')
  })
})

/** The faulty transforms. The twin upgrade has no rehearsal case, because it builds its state in the background without a dry run. */
const transforms = [
  { module: 'ledger/v2-misbehaves', when: 'seen by its rehearsal' },
  { module: 'ledger/v2-misbehaves', when: 'for real' },
  { module: 'ledger/v2-entries-misbehave', when: 'seen by its rehearsal' },
  { module: 'ledger/v2-entries-misbehave', when: 'for real' },
  { module: 'ledger/v2-twin-misbehaves', when: 'beside calls' }
]
const matrix = transforms.flatMap(transform => misbehaviours.map(fault => ({ transform, fault })))
const drawn = sampleCases(
  'faulty transforms',
  matrix,
  each => each.transform,
  each => each.fault
)
for (const transform of transforms) {
  const faults = drawn.filter(each => each.transform === transform).map(each => each.fault)
  describeBadTransform(transform.module, transform.when, faults)
}

/** Triggers a fault in the future simulation object, and asserts that callers of version 1 see no error. */
async function failInFuture(suite: ReturnType<typeof useFaultSuite>, each: FaultCase): Promise<void> {
  const callers = await suite.begin(each)
  const { peer } = suite
  await suite.stage.publish()
  // A call can trigger the fault only once the peer serves version 2.
  await peer.until('is introduced', status => status.served?.[1] === 2, waitTimeoutMs)
  const isGivenUp = (status: PeerStatus): boolean => phaseOf(status) === 'introduceFailed'
  for (let times = 0; times < 4 && !isGivenUp(await peer.status()); times++) {
    const { host } = await peer.status()
    await poison(peer, callers)
    if (each.ends.test('introduceFailed'))
      await peer.until('has met the fault', now => isGivenUp(now) || now.host.restarts > host.restarts, waitTimeoutMs)
  }
  const { running } = await suite.expectEnd(each)
  expect(running.version).toBe(1)
  await suite.expectRecovery(callers, each)
}
