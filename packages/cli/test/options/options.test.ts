import { formatDuration } from '@instar/formats'
import { InvalidArgumentError } from 'commander'
import { describe, expect, it } from 'vitest'
import { CliCommand } from '../../src/command.js'
import type { Io } from '../../src/io.js'
import { addProgramOptions, parseShellCommand } from '../../src/options/program.js'
import { parseStrategy } from '../../src/options/schedule.js'
import {
  healthPolicyExample,
  parseHealthPolicy,
  parseRequirements,
  requirementsExample
} from '../../src/options/upgrade.js'
import { parseDuration, parseTimeOrDelay, parseVersion } from '../../src/options/values.js'

describe('durations', () => {
  it.each([
    ['500ms', 500],
    ['1.5s', 1500],
    ['5m', 300_000],
    ['2h', 7_200_000],
    ['7d', 604_800_000]
  ])('%s is %i ms', (text, ms) => expect(parseDuration(text)).toBe(ms))

  it.each(['', '5', 's', '-1s', '1w', '1 s'])('%j is not a duration', text =>
    expect(() => parseDuration(text)).toThrow('duration')
  )

  it.each([
    [12.4, '12 ms'],
    [89_000, '89 s'],
    [120_000, '2 min'],
    [7_200_000, '2 h'],
    [604_800_000, '7 d']
  ])('%d ms is printed as %s', (ms, words) => expect(formatDuration(ms)).toBe(words))
})

describe('times', () => {
  it.each([
    ['1s', '1970-01-01T00:00:01.000Z'],
    ['2026-03-01T12:00:00Z', '2026-03-01T12:00:00.000Z']
  ])('%s is %s', (text, moment) => expect(parseTimeOrDelay(text, 0)).toBe(moment))

  it.each(['soon', '2026-03-01', '2026-13-01T00:00:00Z', '2026-03-01T12:00:00+02:00'])('%s is refused', text =>
    expect(() => parseTimeOrDelay(text, 0)).toThrow('A time has the form')
  )
})

describe('schedules', () => {
  const sat = { type: 'window', days: ['sat'], from: '02:00', to: '05:00', zone: 'Europe/Berlin' }

  it.each([
    ['eager', { type: 'eager' }],
    ['manual', { type: 'manual' }],
    ['rolling:2', { type: 'rolling', maxUnavailable: 2 }],
    ['rolling:1:north', { type: 'rolling', maxUnavailable: 1, group: 'north' }],
    ['at:1s', { type: 'at', time: '1970-01-01T00:00:01.000Z' }],
    ['at:2026-03-01T12:00:00Z', { type: 'at', time: '2026-03-01T12:00:00.000Z' }],
    ['window:sat 02:00-05:00 Europe/Berlin', sat],
    ['gradual:1h', { type: 'gradual', overMs: 3_600_000 }],
    ['./mine.ts and manual', { type: 'all', of: [{ type: 'module', path: './mine.ts' }, { type: 'manual' }] }],
    ['canary:1%,ring=early', { type: 'canary', stages: [{ percent: 1 }, { labels: { ring: 'early' } }] }],
    ['canary:1%,50%:soak=1s', { type: 'canary', stages: [{ percent: 1 }, { percent: 50 }], soakMs: 1000 }],
    ['bigFlip:1s', { type: 'bigFlip', time: '1970-01-01T00:00:01.000Z' }],
    ['afterClass:Storage', { type: 'afterClass', class: 'Storage' }],
    ['whenIdle:10', { type: 'whenIdle', callsPerSecond: 10 }],
    [
      'window:sat 02:00-05:00 Europe/Berlin and rolling:1',
      { type: 'all', of: [sat, { type: 'rolling', maxUnavailable: 1 }] }
    ],
    ['manual or whenIdle:1', { type: 'any', of: [{ type: 'manual' }, { type: 'whenIdle', callsPerSecond: 1 }] }],
    [
      'rolling:2 for region=eu, then eager',
      {
        type: 'firstThen',
        peers: { labels: { region: 'eu' } },
        first: { type: 'rolling', maxUnavailable: 2 },
        others: { type: 'eager' }
      }
    ]
  ])('%s', (text, strategy) => expect(parseStrategy(text, 0)).toEqual(strategy))

  it.each([
    ['', 'There is no schedule ""'],
    ['canary:1%:soak=2d', 'at most 24h'],
    [`canary:${'a=b,'.repeat(16)}1%`, 'at most 16 stages'],
    [`${'eager or '.repeat(8)}eager`, 'at most 8 strategies'],
    ['fast', 'There is no schedule "fast". The schedules are waves, eager, manual, at,'],
    ['eager:1', 'The form is eager.'],
    ['rolling', 'The form is rolling:<peers at the same time>'],
    ['rolling:0', 'The form is rolling:'],
    ['rolling:1:a:b', 'The form is rolling:'],
    ['at', 'The form is at:<time>'],
    ['at:soon', 'A time has the form'],
    ['window:someday 02:00-05:00 UTC', 'The form is window:<days>'],
    ['window:sat 02:00-05:00 Europe/Atlantis', 'There is no time zone Europe/Atlantis'],
    ['gradual:slowly', 'A duration has the form'],
    ['canary:10%,1%', 'the percentages must grow: 1%,10%.'],
    ['canary:1%,north', '"north" names no peers'],
    ['canary:100%', '"100%" names no peers'],
    ['canary:1%:soak=long', 'A duration has the form'],
    ['whenIdle:never', 'The form is whenIdle:<calls per second>'],
    ['eager and manual or eager', 'cannot contain both']
  ])('%j is refused', (text, message) => expect(() => parseStrategy(text, 0)).toThrow(message))
})

it('versions may begin with a v', () => {
  expect([parseVersion('2'), parseVersion('v12')]).toEqual([2, 12])
  for (const text of ['0', '-1', '1.5', 'two', 'vv1', '99999999']) expect(() => parseVersion(text)).toThrow('version')
})

describe('a health policy', () => {
  it('is parsed from fields and values', () => {
    expect(parseHealthPolicy(healthPolicyExample)).toEqual({
      waitMs: 10_000,
      errorPercent: 2,
      minCalls: 100,
      idleCommitMs: 3_600_000,
      probe: { method: 'size', everyMs: 5000 },
      timeoutMs: 21_600_000,
      onFailure: 'back'
    })
    expect(parseHealthPolicy('probe:size/5s/1s/4, abort:30%')).toEqual({
      probe: { method: 'size', everyMs: 5000, timeoutMs: 1000, missesMax: 4 },
      abortPercent: 30
    })
  })

  it.each(['', 'wait', 'wait:soon', 'errors:0%', 'errors:5', 'on-failure:go', 'probe:', 'min-calls:0', 'retry:1'])(
    'refuses %j',
    text => {
      expect(() => parseHealthPolicy(text)).toThrow(InvalidArgumentError)
    }
  )
})

it.for(['db/steps', './db/steps/', 'db//steps'])('--migrations %s names the folder db/steps', folder => {
  const command = addProgramOptions(new CliCommand({} as Io), 'port')
  command.parseOptions(['--migrations', folder])
  expect(command.opts()).toMatchObject({ migrations: 'db/steps' })
})

describe('the requirements for a machine', () => {
  it('are parsed with their units', () => {
    expect(parseRequirements(requirementsExample)).toEqual({
      diskBytes: 4 * 1024 ** 3,
      memoryMiB: 512,
      node: '>=24.1',
      platforms: ['linux-x64', 'linux-arm64']
    })
  })

  it.each(['', 'disk', 'disk=4', 'disk=4GB', 'node=>=24', 'platform=linux', 'gpu=1', 'disk=1GiB,'])(
    '"%s" is refused',
    text => expect(() => parseRequirements(text)).toThrow(/ha(s|ve) the form/)
  )
})

describe('a command in an option', () => {
  it.each([
    ['a\t{data} $VAR *.js #b c#d e;f', ['a', '{data}', '$VAR', '*.js', '#b', 'c#d', 'e;f']],
    [`a --b="c d" '' "it's"`, ['a', '--b=c d', '', "it's"]],
    [String.raw`a '\d\\' "\d$"`, ['a', '\\d\\\\', '\\d$']]
  ])('%s keeps its words', (text, words) => expect(parseShellCommand(text)).toEqual(words))

  it.each(['a "b', "a it's"])('%s has an unclosed quote', text =>
    expect(() => parseShellCommand(text)).toThrow('unclosed quote')
  )

  it.each(['a \\d', 'a "\\\\"', "a b$'c'"])('%s is refused, because it would lose a character', text =>
    expect(() => parseShellCommand(text)).toThrow('single quotes')
  )
})
