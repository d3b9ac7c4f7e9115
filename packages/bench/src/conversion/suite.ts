import type { BenchmarkSuite } from '../suite.js'
import { measureConversionStages } from './stages.js'
import { measureConversionThroughput } from './throughput.js'

const entriesCounts = { full: [100_000, 1_000_000], quick: [5000] }

export const conversionSuite: BenchmarkSuite = {
  name: 'conversion',
  summary: 'time, pauses, disk use and throughput while an upgrade renames a field in a large collection',
  async run(context) {
    const counts = context.quick ? entriesCounts.quick : entriesCounts.full
    for (const entries of counts) await measureConversionStages(context, entries)
    // The throughput comes last, because its hosts run in this process, and their garbage would delay the caller.
    for (const entries of counts) await measureConversionThroughput(context, entries)
  }
}
