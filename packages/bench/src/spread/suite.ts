import type { BenchmarkSuite } from '../suite.js'
import { measureFirstUpdateDownload } from './first-update.js'
import { measureProgramDistribution } from './program-releases.js'

export const spreadSuite: BenchmarkSuite = {
  name: 'spread',
  summary: 'the time and the bytes that a release needs to reach all peers',
  async run(context) {
    await measureProgramDistribution(context)
    await measureFirstUpdateDownload(context)
  }
}
