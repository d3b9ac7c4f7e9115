import type { BenchmarkMeasurement } from '../measurement/measurement.js'

/** Formats a result as one line of JSON. The fields always have this order. */
export function formatMeasurementAsJson({
  suite,
  case: name,
  metric,
  unit,
  value,
  baseline,
  ratio
}: BenchmarkMeasurement): string {
  return JSON.stringify({ suite, case: name, metric, unit, value, baseline, ratio })
}
