import { expect, test } from 'vitest'
import type { BenchmarkMeasurement } from '../../src/measurement/measurement.js'
import { formatMeasurementAsJson } from '../../src/output/json-lines.js'
import { formatTableByCase, formatTableByMetric } from '../../src/output/table.js'

const figure = (init: Partial<BenchmarkMeasurement>): BenchmarkMeasurement => ({
  suite: 'rpc',
  case: 'null call: Instar',
  metric: 'throughput',
  unit: 'calls/s',
  value: 12_345,
  baseline: 'grpc-js',
  ratio: 2.5,
  ...init
})

test('a JSON line has all fields in a fixed order, and null if there is no baseline', () => {
  expect(formatMeasurementAsJson(figure({}))).toBe(
    '{"suite":"rpc","case":"null call: Instar","metric":"throughput","unit":"calls/s","value":12345,"baseline":"grpc-js","ratio":2.5}'
  )
  expect(formatMeasurementAsJson(figure({ baseline: null, ratio: null }))).toContain('"baseline":null,"ratio":null}')
})

test('a table has a row per case, a column per metric and one per baseline', () => {
  const table = formatTableByCase([
    figure({}),
    figure({ metric: 'p50', unit: 'ms', value: 0.012_345, ratio: 0.5 }),
    figure({ case: 'null call: grpc-js', value: 4_938, baseline: null, ratio: null })
  ])
  expect(table).toBe(
    [
      '┌────────────────────┬─────────────────────┬─────────┬─────────────────────────────┐',
      '│ case               │ throughput, calls/s │ p50, ms │ ÷ grpc-js: throughput · p50 │',
      '├────────────────────┼─────────────────────┼─────────┼─────────────────────────────┤',
      '│ null call: Instar  │              12 300 │  0.0123 │                   2.5 · 0.5 │',
      '│ null call: grpc-js │               4 940 │       – │                             │',
      '└────────────────────┴─────────────────────┴─────────┴─────────────────────────────┘'
    ].join('\n')
  )
})

test('a table by metric has a column per case, followed by its ratios', () => {
  const table = formatTableByMetric([
    figure({ case: 'new' }),
    figure({ case: 'new', metric: 'lost calls', unit: 'calls', value: NaN, ratio: null }),
    figure({ case: 'old', value: 4_938, baseline: null, ratio: null })
  ])
  expect(table.split('\n').filter(line => line.startsWith('│'))).toEqual([
    '│                     │    new │ ratio │   old │',
    '│ throughput, calls/s │ 12 300 │   2.5 │ 4 940 │',
    '│ lost calls          │      – │     – │     – │'
  ])
})
