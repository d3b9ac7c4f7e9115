import { expect, test } from 'vitest'
import { formatBenchHelp, parseBenchCommandLine, UsageError } from '../src/command-line.js'
import type { BenchmarkSuite } from '../src/suite.js'

const suite = (name: string): BenchmarkSuite => ({
  name,
  summary: `what ${name} measures`,
  run: () => Promise.resolve()
})
const suites = [suite('rpc'), suite('spread')]
const parse = (line: string) => parseBenchCommandLine(line.split(' ').filter(Boolean), suites)

test('accepts the suite and its options in any order', () => {
  expect(parse('rpc')).toMatchObject({ json: false, quick: false, runs: undefined, only: undefined, peers: undefined })
  expect(parse('--json spread --peers 5,10 --runs 3 --quick')).toMatchObject({
    suite: { name: 'spread' },
    json: true,
    quick: true,
    runs: 3,
    peers: [5, 10]
  })
  expect(parse('rpc --only GRPC')?.only?.test('64 KiB: grpc-js')).toBe(true)
})

test('returns undefined when help is asked for, and lists the suites in the help text', () => {
  expect(parse('rpc --help')).toBeUndefined()
  expect(parse('-h')).toBeUndefined()
  expect(formatBenchHelp(suites)).toContain('what spread measures')
})

test.each([
  ['', 'Name a suite: rpc, spread.'],
  ['speed', 'There is no suite "speed". Choose one of these: rpc, spread.'],
  ['rpc spread', 'Name only one suite: rpc or spread.'],
  ['rpc --runs many', '--runs takes whole numbers from 1 to 100, not "many".'],
  ['rpc --only (64', '--only takes a regular expression, and "(64" is not a valid one.'],
  ['spread --peers 5,1', '--peers takes whole numbers from 2 to 50, not "1".'],
  ['rpc --fast', "Unknown option '--fast'. --help lists all options."]
])('refuses %j with a one-sentence error', (line, sentence) => {
  expect(() => parse(line)).toThrow(new UsageError(sentence))
})
