import { messageOf } from '@instar/formats'
import { formatBenchHelp, parseBenchCommandLine, UsageError, type BenchCommandLine } from './command-line.js'
import type { BenchmarkMeasurement } from './measurement/measurement.js'
import { formatMeasurementAsJson } from './output/json-lines.js'
import { describeMachine } from './output/machine.js'
import { createBenchProgressLine } from './output/progress.js'
import { formatTableByCase, formatTableByMetric } from './output/table.js'
import { catchUpSuite } from './catch-up/suite.js'
import { collectionsSuite } from './collections/suite.js'
import { conversionSuite } from './conversion/suite.js'
import { crowdSuite } from './crowd/suite.js'
import { devSuite } from './dev/suite.js'
import { fleetSuite } from './fleet/suite.js'
import { httpSuite } from './http/suite.js'
import { idleSuite } from './idle/suite.js'
import { peerSuite } from './peer/suite.js'
import { rpcSuite } from './rpc/suite.js'
import { spreadSuite } from './spread/suite.js'
import { switchSuite } from './switch/suite.js'
import { topicsSuite } from './topics/suite.js'
import { watchSuite } from './watch/suite.js'
import type { BenchmarkSuite } from './suite.js'

const suites: readonly BenchmarkSuite[] = [
  rpcSuite,
  httpSuite,
  watchSuite,
  topicsSuite,
  collectionsSuite,
  conversionSuite,
  peerSuite,
  spreadSuite,
  fleetSuite,
  crowdSuite,
  idleSuite,
  switchSuite,
  catchUpSuite,
  devSuite
]

process.exitCode = await main(process.argv.slice(2))

async function main(args: readonly string[]): Promise<number> {
  try {
    const commandLine = parseBenchCommandLine(args, suites)
    if (commandLine !== undefined) return await measure(commandLine)
    process.stdout.write(formatBenchHelp(suites))
    return 0
  } catch (thrown) {
    if (!(thrown instanceof UsageError)) throw thrown
    console.error(thrown.message)
    return 2
  }
}

async function measure({ suite, json, ...options }: BenchCommandLine): Promise<number> {
  const stop = new AbortController()
  const interrupt = (): void => stop.abort(new Error('stopped'))
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt)
  const progress = createBenchProgressLine(process.stderr)
  const measurements: BenchmarkMeasurement[] = []
  const before = describeMachine()
  try {
    await suite.run({
      ...options,
      signal: stop.signal,
      progress: text => progress.show(text),
      report(measurement) {
        measurements.push(measurement)
        if (!json) return
        progress.clear()
        console.log(formatMeasurementAsJson(measurement))
      }
    })
  } catch (thrown) {
    progress.clear()
    if (stop.signal.aborted) return 130
    console.error(`The suite ${suite.name} failed: ${messageOf(thrown)}`)
    return 1
  }
  progress.clear()
  const format = suite.hasManyMetrics === true ? formatTableByMetric : formatTableByCase
  if (!json) console.log(`${format(measurements)}\n\nbefore: ${before}\nafter:  ${describeMachine()}`)
  return 0
}
