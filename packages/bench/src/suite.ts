import type { BenchmarkMeasurement } from './measurement/measurement.js'

export interface BenchmarkSuiteOptions {
  readonly runs?: number | undefined
  /** Makes short runs, to try out a suite. The results are less precise. */
  readonly quick: boolean
  readonly only?: RegExp | undefined
  /** The folder of another clone of Instar, which is measured in the same run. */
  readonly against?: string | undefined
  readonly peers?: readonly number[] | undefined
  /** The folder for CPU profiles. */
  readonly profiles?: string | undefined
}

/** Options and callbacks of a suite. The suite must stop everything that it has started before `run` settles, even after an abort. */
export interface BenchmarkSuiteContext extends BenchmarkSuiteOptions {
  readonly signal: AbortSignal
  readonly report: (measurement: BenchmarkMeasurement) => void
  readonly progress: (text: string) => void
}

export interface BenchmarkSuite {
  readonly name: string
  readonly summary: string
  /** The largest network that `--peers` may ask for (default: 50). */
  readonly peersMax?: number
  /** If true, the result table has one row per metric, instead of one column per metric. */
  readonly hasManyMetrics?: boolean
  run(context: BenchmarkSuiteContext): Promise<void>
}
