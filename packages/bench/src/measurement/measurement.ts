import { median } from './statistics.js'

/** One result of the benchmark, as `--json` prints it. */
export interface BenchmarkMeasurement {
  readonly suite: string
  readonly case: string
  readonly metric: string
  readonly unit: string
  /** The median of all runs. */
  readonly value: number
  /** The baseline case for `ratio`, or null if this result has no baseline. */
  readonly baseline: string | null
  /** The value divided by the baseline's value from the same run, as the median over all runs. */
  readonly ratio: number | null
}

/** The results of one run, by metric. Every run of a case has the same metrics. */
type Sample = Readonly<Record<string, number>>

export interface BaselineComparisonInput {
  readonly suite: string
  readonly samples: ReadonlyMap<string, readonly Sample[]>
  readonly units: Readonly<Record<string, string>>
  readonly baselines?: readonly string[]
  /** Returns the name under which a subject's results are reported. Default: the subject's own name. */
  readonly caseOf?: (subject: string) => string
}

/**
 * Computes medians, and ratios to the baselines. Each ratio compares two values of the same run, because the load of the machine changes
 * from run to run.
 */
export function compareWithBaselines({
  suite,
  samples,
  units,
  baselines = [],
  caseOf = name => name
}: BaselineComparisonInput): BenchmarkMeasurement[] {
  const measurements: BenchmarkMeasurement[] = []
  for (const [subject, own] of samples) {
    for (const [metric, unit] of Object.entries(units)) {
      const values = own.map(sample => valueOf(sample, metric))
      const figure = { suite, case: caseOf(subject), metric, unit, value: round(median(values)) }
      const others = baselines.filter(name => name !== subject && samples.has(name))
      if (others.length === 0) measurements.push({ ...figure, baseline: null, ratio: null })
      for (const baseline of others) {
        const against = (samples.get(baseline) ?? []).map(sample => valueOf(sample, metric))
        const ratios = values.map((value, run) => value / (against[run] ?? NaN)).filter(Number.isFinite)
        measurements.push({ ...figure, baseline, ratio: ratios.length === 0 ? null : round(median(ratios)) })
      }
    }
  }
  return measurements
}

function valueOf(sample: Sample, metric: string): number {
  const value = sample[metric]
  if (value === undefined) throw new RangeError(`a sample lacks the metric ${metric}`)
  return value
}

/** Rounds to four significant digits, because further digits differ from run to run. */
function round(value: number): number {
  return Number(value.toPrecision(4))
}
