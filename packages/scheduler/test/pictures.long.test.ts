import { readFile } from 'node:fs/promises'
import { expect, it } from 'vitest'
import {
  afterClass,
  all,
  at,
  bigFlip,
  canary,
  eager,
  firstThen,
  gradual,
  manual,
  rolling,
  whenIdle,
  window
} from '../src/index.js'
import { inWaves } from '../src/strategies/waves.js'
import { simulateRollOut, type RollOutInit, type SimulatedMember } from './roll-out.js'

const hourMs = 3_600_000
const steps = 48
const noon = new Date(12 * hourMs).toISOString()
const night = window({ days: ['thu'], from: '02:00', to: '05:00', zone: 'UTC' })
const isServer = (index: number): boolean => index % 4 === 0
/** Operators approve between 08:00 and 18:00. */
const isApproved = ({ place }: SimulatedMember, nowMs: number): boolean => nowMs >= (8 + 10 * place) * hourMs

const pictures: ReadonlyArray<readonly [string, Pick<RollOutInit, 'schedule'> & Partial<RollOutInit>]> = [
  ['waves', { schedule: inWaves([{ type: 'waves' }]), isWholeClass: true }],
  ['eager', { schedule: eager() }],
  ['manual, in office hours', { schedule: manual(), isApproved }],
  ['at 12:00 and eager', { schedule: at({ time: noon }) }],
  ['window and eager', { schedule: night }],
  ['gradual over 12 h', { schedule: gradual({ overMs: 12 * hourMs }) }],
  [
    'canary 1 %, 10 %, 50 %',
    { schedule: canary({ stages: [1, 10, 50].map(percent => ({ percent })) }), trialMs: 4 * hourMs }
  ],
  ['rolling, 20 of 200', { schedule: rolling({ maxUnavailable: 20 }), isWholeClass: true }],
  ['bigFlip 12:00', { schedule: bigFlip({ time: noon }) }],
  [
    'afterClass and eager',
    { schedule: afterClass({ class: 'Server' }), classOf: i => (isServer(i) ? 'Server' : 'Client') }
  ],
  [
    'whenIdle and eager',
    {
      schedule: whenIdle({ callsPerSecond: 10 }),
      callsPerSecond: ({ place }, nowMs) => ((nowMs / hourMs + 14 * place) % 24 > 16 ? 1 : 100)
    }
  ],
  [
    'window and rolling',
    {
      schedule: all(
        window({ days: ['thu'], from: '02:00', to: '08:00', zone: 'UTC' }),
        rolling({ maxUnavailable: 20 })
      ),
      isWholeClass: true
    }
  ],
  [
    'eu first, then gradual',
    { schedule: firstThen({ labels: { region: 'eu' } }, eager(), gradual({ overMs: 12 * hourMs })) }
  ]
]

/** Draws one bar per half hour. A taller bar means that more peers run the new version. */
function draw(progress: readonly number[]): string {
  const heights = ' ▁▂▃▄▅▆▇█'
  const columns = Array.from({ length: steps }, (_, step) => progress[Math.min(step, progress.length - 1)] ?? 0)
  return columns.map(share => heights[Math.ceil(share * 8)]).join('')
}

it('docs/reference/schedules.md shows how the strategies roll out', async () => {
  const common = { seed: 1, peersCount: 200, stepMs: hourMs / 2, trialMs: hourMs, endMs: 24 * hourMs }
  const lines = pictures.map(([title, init]) => {
    const { progress } = simulateRollOut({ ...common, churn: 0, hasLiars: false, ...init })
    return `${title.padEnd(28)}${draw(progress)}`.trimEnd()
  })
  const page = await readFile(new URL('../../../docs/reference/schedules.md', import.meta.url), 'utf8')
  // If this assertion fails, copy the new chart into docs/reference/schedules.md.
  expect(page).toContain(lines.join('\n'))
})
