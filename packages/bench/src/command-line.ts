import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import type { BenchmarkSuite, BenchmarkSuiteOptions } from './suite.js'

export interface BenchCommandLine extends BenchmarkSuiteOptions {
  readonly suite: BenchmarkSuite
  readonly json: boolean
}

/** Thrown if the command line is wrong. The message says how to correct it. */
export class UsageError extends Error {
  override readonly name = 'UsageError'
}

const runsMax = 100
const peersMaxDefault = 50

/** Parses the command line. @returns undefined if the user asks for help. @throws UsageError */
export function parseBenchCommandLine(
  args: readonly string[],
  suites: readonly BenchmarkSuite[]
): BenchCommandLine | undefined {
  const { values, positionals } = parseOptions(args)
  if (values.help === true) return undefined
  const [name, ...more] = positionals
  const names = suites.map(suite => suite.name).join(', ')
  if (name === undefined) throw new UsageError(`Name a suite: ${names}.`)
  const suite = suites.find(each => each.name === name)
  if (suite === undefined) throw new UsageError(`There is no suite "${name}". Choose one of these: ${names}.`)
  if (more.length > 0) throw new UsageError(`Name only one suite: ${name} or ${more.join(' or ')}.`)
  return {
    suite,
    json: values.json === true,
    quick: values.quick === true,
    runs: values.runs === undefined ? undefined : toNumber('--runs', values.runs, 1, runsMax),
    only: values.only === undefined ? undefined : toPattern(values.only),
    against: values.against === undefined ? undefined : resolveBuiltClone(values.against),
    profiles: values.profiles === undefined ? undefined : resolve(values.profiles),
    peers: values.peers?.split(',').map(text => toNumber('--peers', text, 2, suite.peersMax ?? peersMaxDefault))
  }
}

function parseOptions(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        json: { type: 'boolean' },
        quick: { type: 'boolean' },
        runs: { type: 'string' },
        only: { type: 'string' },
        against: { type: 'string' },
        peers: { type: 'string' },
        profiles: { type: 'string' },
        help: { type: 'boolean', short: 'h' }
      }
    })
  } catch (thrown) {
    const why = thrown instanceof Error ? (thrown.message.split('. ')[0] ?? '') : String(thrown)
    throw new UsageError(`${why.replace(/\.$/, '')}. --help lists all options.`)
  }
}

function toNumber(option: string, text: string, low: number, high: number): number {
  const value = Number(text)
  if (Number.isInteger(value) && value >= low && value <= high) return value
  throw new UsageError(`${option} takes whole numbers from ${low} to ${high}, not "${text}".`)
}

function resolveBuiltClone(folder: string): string {
  if (existsSync(resolve(folder, 'packages/bench/dist'))) return resolve(folder)
  throw new UsageError(`--against takes a clone of Instar in which npm run setup has run, and "${folder}" is not one.`)
}

function toPattern(text: string): RegExp {
  try {
    return new RegExp(text, 'i')
  } catch {
    throw new UsageError(`--only takes a regular expression, and "${text}" is not a valid one.`)
  }
}

export function formatBenchHelp(suites: readonly BenchmarkSuite[]): string {
  return `Measures Instar on this machine and compares it with gRPC, HTTP/2 and plain libp2p.

  npm run bench -- <suite> [--only <pattern>] [--runs <n>] [--quick] [--json] [--peers <n,…>]

Suites:
${suites.map(suite => `  ${suite.name.padEnd(11)} ${suite.summary}`).join('\n')}

Options:
  --only <p>      only cases whose name matches this regular expression
  --runs <n>      number of runs; the median is shown
  --quick         short runs, to try out a suite; the results are less precise
  --json          one JSON object per line: suite, case, metric, unit, value, baseline, ratio
  --peers <n,…>   sizes of the networks of the suites fleet (default: 10,40) and crowd (default: 10000, at most 30000)
  --against <dir> suites rpc, http, peer, fleet, crowd, idle, spread, switch, conversion: also measure another clone of Instar, for example an older commit
  --profiles <d>  suite crowd: write a CPU profile of each stage to this folder, which costs the peer time and memory
  -h, --help      this text

How to read the results: each run measures all subjects one after the other, so that other work on the machine affects all of them.
A ratio is a subject's value divided by the baseline's value in the same run; the median over all runs is shown.
If the machine has other work, rely on the ratios and not on the absolute values.

Examples:
  $ npm run bench -- rpc
  $ npm run bench -- rpc --only 'null call.*: (grpc-js|Instar, query$)'
  $ npm run bench -- fleet --peers 5,20 --runs 3
  $ npm run bench -- crowd --peers 1000 --only 'release|burst' --against ../instar-0.5.0
  $ npm run --silent bench -- rpc --quick --json | jq 'select(.baseline == "grpc-js")'

Exit codes: 0 done, 1 the suite failed, 2 the command line is wrong, 130 stopped by Ctrl-C.
`
}
