import type { ReplayResult } from '@instar/core'
import type { SampledRead } from '@instar/driver'
import type { Check } from '@instar/formats'
import { expect, it } from 'vitest'
import { replayWithBackfillControl } from '../../src/rehearsal/backfill-control.js'

const queries = ['search', 'get', 'size'].map(route => ({ route }) as SampledRead)
const toResult = (routes: string[], checks: Record<string, Check>): ReplayResult => ({
  reads: routes.length,
  routes,
  findings: Object.entries(checks).map(([subject, check]) => ({ check, subject, result: '' }))
})

async function listFindings(checks: Record<string, Check>, control: (routes: string[]) => ReplayResult) {
  const replay = async (some: readonly SampledRead[], isBackfilled: boolean) => {
    const routes = some.map(each => each.route)
    return isBackfilled ? control(routes) : toResult(routes, checks)
  }
  const { findings } = await replayWithBackfillControl(queries, replay, new AbortController().signal)
  return findings.map(each => each.subject)
}

it('excuses only the differences that the filled values explain', async () => {
  const checks = { search: 'emptyList', get: 'changedResult', size: 'error' } as const
  expect(await listFindings(checks, routes => toResult(routes, { get: 'changedResult' }))).toEqual(['get', 'size'])
})

it.each([
  ['fails', () => expect.unreachable()],
  ['has not compared the method', () => toResult([], {})]
])('excuses nothing if the control %s', async (_, control) => {
  expect(await listFindings({ search: 'changedResult' }, control)).toEqual(['search'])
})

it('runs no control without a difference', async () => {
  const asked: string[] = []
  await listFindings({}, routes => (asked.push('control'), toResult(routes, {})))
  expect(asked).toEqual([])
})
