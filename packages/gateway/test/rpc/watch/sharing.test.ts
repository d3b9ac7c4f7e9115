// A model of a host whose responses and reports arrive in any order, and whose query reads other headers after each write.

import { setTimeout as nextRound } from 'node:timers/promises'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { createSubscriptions } from './watch-kit.js'

const callers = [[], ['cookie', ''], ['cookie', 'ada'], ['cookie', 'bob'], ['cookie', 'ada', 'language', 'de']]
const step = fc.oneof(
  fc.record({ write: fc.subarray(['cookie', 'language']) }),
  fc.record({ watch: fc.constantFrom(...callers) }),
  fc.record({ close: fc.nat(20) }),
  { weight: 3, arbitrary: fc.record({ deliver: fc.nat() }) }
)

function createModel() {
  /** The headers that the query reads in each state. */
  const states: string[][] = [[]]
  const registered = new Set<number>()
  const inFlight: Array<() => void> = []
  const resultOf = (state: number, list: readonly string[]) => ({
    state,
    values: states[state]?.map(name => (list.includes(name) ? list[list.indexOf(name) + 1] : null))
  })
  const kit = createSubscriptions({
    forgetRuns: ids => ids.forEach(id => registered.delete(id)),
    host: {
      call({ watchId }, envelope) {
        if (watchId === undefined) return Promise.resolve(envelope)
        const [, list] = decodeValue(envelope) as [string, string[]]
        const run = {
          bytes: encodeValue(resultOf(states.length - 1, list)),
          history: 'h',
          headers: states.at(-1),
          inputs: []
        }
        registered.add(watchId)
        return new Promise(resolve => inFlight.push(() => resolve(encodeValue([200, [], encodeValue(run)]))))
      }
    }
  })
  function write(headers: string[]): void {
    const stale = [...registered]
    states.push(headers)
    registered.clear()
    inFlight.push(() => kit.subscriptions.invalidate(stale))
  }
  return { ...kit, states, registered, inFlight, resultOf, write }
}

it('gives each subscriber only its own results, in order and up to the newest, and leaves nothing in the host', async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 40, maxLength: 60 }), async steps => {
      const { watch, write, states, registered, inFlight, resultOf } = createModel()
      const open: Array<ReturnType<typeof watch> & { headers: string[] }> = []
      for (const each of steps) {
        if ('write' in each) write(each.write)
        else if ('close' in each) open.splice(each.close, 1)[0]?.close()
        else if ('deliver' in each) inFlight.splice(each.deliver % inFlight.length, 1)[0]?.()
        else open.push({ ...watch('page', [], { caller: 'http:(public)', headers: each.watch }), headers: each.watch })
        await nextRound(0)
      }
      const settle = <T>(look: () => T) =>
        expect.poll(() => (inFlight.pop()?.(), look()), { interval: 1, timeout: 10_000 })
      await settle(() => open.map(({ seen }) => seen.at(-1))).toEqual(
        open.map(({ headers }) => resultOf(states.length - 1, headers))
      )
      for (const { seen, headers, close } of open) {
        const order = [...new Set(seen.map(each => (each as { state: number }).state))].sort((a, b) => a - b)
        expect(seen).toEqual(order.map(state => resultOf(state, headers)))
        close()
      }
      await settle(() => registered.size).toBe(0)
    }),
    { numRuns: 20 }
  )
})
