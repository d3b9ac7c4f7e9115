import Table from 'cli-table3'
import type { BenchmarkMeasurement } from '../measurement/measurement.js'

/** Formats results as a table with one row per case and one column per metric. Each baseline adds a column of ratios. */
export function formatTableByCase(measurements: readonly BenchmarkMeasurement[]): string {
  const metrics = [...new Map(measurements.map(each => [each.metric, each.unit]))]
  const baselines = [...new Set(measurements.flatMap(each => (each.baseline === null ? [] : [each.baseline])))]
  const ratioNames = metrics.map(([metric]) => metric).join(' · ')
  const table = new Table({
    head: [
      'case',
      ...metrics.map(([metric, unit]) => toLabel(metric, unit)),
      ...baselines.map(baseline => `÷ ${baseline}: ${ratioNames}`)
    ],
    colAligns: ['left', ...[...metrics, ...baselines].map(() => 'right' as const)],
    style: { head: [], border: [], compact: true }
  })
  for (const [name, ofCase] of Map.groupBy(measurements, each => each.case)) {
    table.push([
      name,
      ...metrics.map(([metric]) => formatFigure(ofCase.find(each => each.metric === metric)?.value)),
      ...baselines.map(baseline => formatRatios(ofCase, metrics, baseline))
    ])
  }
  return table.toString()
}

/**
 * Formats results as a table with one row per metric and one column per case. If a case has a baseline (at most one), an extra column shows
 * the ratios to that baseline.
 */
export function formatTableByMetric(measurements: readonly BenchmarkMeasurement[]): string {
  const columns = [...new Map(measurements.map(each => [each.case, each.baseline]))].flatMap(([name, baseline]) => [
    { name, head: name, field: 'value' as const },
    ...(baseline === null ? [] : [{ name, head: 'ratio', field: 'ratio' as const }])
  ])
  const table = new Table({
    head: ['', ...columns.map(({ head }) => head)],
    colAligns: ['left', ...columns.map(() => 'right' as const)],
    style: { head: [], border: [], compact: true }
  })
  for (const [label, row] of Map.groupBy(measurements, ({ metric, unit }) => toLabel(metric, unit))) {
    const figures = columns.map(({ name, field }) => row.find(each => each.case === name)?.[field] ?? undefined)
    table.push([label, ...figures.map(formatFigure)])
  }
  return table.toString()
}

function toLabel(metric: string, unit: string): string {
  return metric.split(' ').includes(unit) ? metric : `${metric}, ${unit}`
}

function formatRatios(
  ofCase: readonly BenchmarkMeasurement[],
  metrics: ReadonlyArray<readonly [string, string]>,
  baseline: string
): string {
  const ratios = metrics.map(
    ([metric]) => ofCase.find(each => each.metric === metric && each.baseline === baseline)?.ratio ?? undefined
  )
  return ratios.every(ratio => ratio === undefined) ? '' : ratios.map(formatFigure).join(' · ')
}

/** Rounds to three digits and separates thousands, for example 12 300, 4.56 or 0.0123. */
function formatFigure(value: number | undefined): string {
  if (value === undefined || Number.isNaN(value)) return '–'
  const rounded = Number(value.toPrecision(3))
  const [whole = '', fraction] = String(rounded).split('.')
  const spaced = whole.replace(/\B(?=(\d{3})+$)/g, ' ')
  return fraction === undefined ? spaced : `${spaced}.${fraction}`
}
