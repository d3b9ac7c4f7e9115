import { describeFinding } from '@instar/formats'
import type { RollbackTestPlans } from '@instar/core'
import type { IsolatedHost, SampledRead } from '@instar/driver'
import { encodeValue } from '@instar/simulator-runtime/codec'
import { expect, it } from 'vitest'
import { type RunWithProgram, testExactRollback } from '../../src/rehearsal/round-trip.js'

const plan = { object: { version: 1, revision: 1 } }
const plans = { before: plan, upgraded: plan, back: { ...plan } } as RollbackTestPlans
const read = { route: 'GET /', send: async () => ({ status: 200, contentType: '', body: Buffer.from('page') }) }

it.for([
  ['answers differently', async () => encodeValue('a-session')],
  ['fails', () => Promise.reject(new Error('a-session'))]
] as const)('R23: quotes a query that %s only if the copy has got no reads', async ([words, afterRollback]) => {
  const withProgram: RunWithProgram = (started, work) => {
    const facades = [{ role: 'object', methods: [{ name: 'last', kind: 'query' }] }]
    const call = started === plans.back ? afterRollback : async () => encodeValue('none')
    return work({ connect: () => undefined, host: { plan, facades, call } as unknown as IsolatedHost })
  }
  const run = async (reads: unknown[]) =>
    (await testExactRollback(plans, reads as SampledRead[], withProgram, new AbortController().signal)).findings
      .map(describeFinding)
      .join()
  expect(await run([])).toContain('a-session')
  expect(await run([read])).toBe(`last() ${words} after the rollback`)
})
