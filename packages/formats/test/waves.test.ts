import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { findReasonToWaitForWave, sortIntoWaves, type WaveOrder, type WaveStatus } from '../src/schedule/waves.js'
import * as plain from './plain-waves.js'

const id = fc.nat(40).map(String)
const labels = fc.record({ region: fc.constantFrom('eu', 'us') })
const stage = fc.oneof(fc.record({ percent: fc.nat(100) }), fc.record({ labels }), fc.record({ peers: fc.array(id) }))
const steps = fc.array(
  fc.oneof(
    fc.constant({ type: 'waves' }),
    fc.record({ type: fc.constant('canary'), stages: fc.array(stage, { minLength: 1, maxLength: 3 }) }),
    fc.record({
      type: fc.constant('rolling'),
      maxUnavailable: fc.integer({ min: 1, max: 6 }),
      group: fc.constantFrom(undefined, 'a')
    })
  ),
  { maxLength: 3 }
)
const orders: fc.Arbitrary<WaveOrder> = fc.oneof(
  steps,
  fc.tuple(fc.record({ type: fc.constant('firstThen'), peers: stage, first: steps, others: steps }))
)
const rare: WaveStatus[] = ['late', 'gone', 'trying', 'stuck', 'inconclusive', 'failing', 'failed', 'unfit']
const peer = fc.record({
  // Ids repeat, as in the rows of a scheduling function. Some places are equal, and some differ by less than a sort key shows.
  peer: id,
  place: fc.tuple(fc.nat(20), fc.nat(2)).map(([coarse, fine]) => coarse / 20 + fine / 2 ** 32),
  labels,
  groups: fc.subarray(['a']),
  status: fc.oneof(fc.constant('passed'), fc.constantFrom('passed', 'waiting'), fc.constantFrom(...rare)),
  pausedBy: fc.option(id, { nil: undefined, freq: 2 })
})

it('sorts and decides like the dumb twin', async () => {
  const kinds = new Set<string | undefined>()
  await fc.assert(
    fc.property(
      orders,
      peer,
      fc.boolean(),
      fc.array(peer, { maxLength: 40, size: 'max' }),
      (order, own, isPunctual, others) => {
        const self = { ...own, ...(isPunctual && { isPunctual }) }
        const wait = findReasonToWaitForWave(order, self, others)
        kinds.add(wait?.kind)
        expect(wait).toEqual(plain.computeWaveWait(order, self, others))
        expect(sortIntoWaves(order, others)).toEqual(plain.sortIntoWaves(order, others))
      }
    ),
    { numRuns: propertyRuns(1000) }
  )
  expect(kinds).toEqual(new Set([undefined, 'peers', 'failures']))
})
