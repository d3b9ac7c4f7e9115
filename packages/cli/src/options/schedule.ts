import {
  type MaintenanceWindow,
  omitUndefined,
  peerIdSchema,
  type RollOutStage,
  type SimpleStrategy,
  validateLabels,
  weekdays
} from '@instar/formats'
import { isTimeZone } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import { parseDuration, parseTimeOrDelay } from './values.js'

type BuiltInStrategy = Exclude<SimpleStrategy, { type: 'function' }>

/** A built-in strategy, or the path of a scheduling function that is not built yet. */
export type SimpleStrategyArgument = BuiltInStrategy | { readonly type: 'module'; readonly path: string }

/** A strategy as the author has written it on the command line. */
export type StrategyArgument =
  | SimpleStrategyArgument
  | { readonly type: 'all' | 'any'; readonly of: readonly SimpleStrategyArgument[] }
  | {
      readonly type: 'firstThen'
      readonly peers: RollOutStage
      readonly first: SimpleStrategyArgument
      readonly others: SimpleStrategyArgument
    }

/** The command-line syntax of each strategy. */
const strategySyntax = {
  waves: 'waves',
  eager: 'eager',
  manual: 'manual',
  at: 'at:<time>, for example at:2026-03-01T12:00:00Z or at:2h',
  rolling: 'rolling:<peers at the same time>[:<group>], for example rolling:2:north',
  window: 'window:<days> <from>-<to> <zone>, for example "window:sat,sun 02:00-05:00 Europe/Berlin"',
  gradual: 'gradual:<duration>, for example gradual:24h',
  canary: 'canary:<stage>,<stage>…[:soak=<duration>], for example canary:1%,10%,50%:soak=1h',
  bigFlip: 'bigFlip:<time>, for example bigFlip:2026-03-01T12:00:00Z',
  afterClass: 'afterClass:<class>, for example afterClass:Storage',
  whenIdle: 'whenIdle:<calls per second>, for example whenIdle:10'
} satisfies Record<BuiltInStrategy['type'], string>

/**
 * Parses a strategy, or a combination of strategies: `<a> and <b>`, `<a> or <b>`, or `<a> for <stage>, then <b>`. A stage is `10%`,
 * `region=eu` or a peer id. Each strategy can also be the path of a scheduling function.
 *
 * @throws InvalidArgumentError
 */
export function parseStrategy(text: string, nowMs: number): StrategyArgument {
  const [, first, peers, others] = /^(.+) for (\S+), then (.+)$/.exec(text) ?? []
  if (first !== undefined && peers !== undefined && others !== undefined)
    return {
      type: 'firstThen',
      peers: parseStage(peers),
      first: parseSimpleStrategy(first, nowMs),
      others: parseSimpleStrategy(others, nowMs)
    }
  const all = text.split(' and ')
  const any = text.split(' or ')
  if (all.length > 1 && any.length > 1)
    throw new InvalidArgumentError(
      'A schedule cannot contain both "and" and "or": write a scheduling function for that.'
    )
  if (Math.max(all.length, any.length) > 8)
    throw new InvalidArgumentError('A schedule can combine at most 8 strategies: write a scheduling function for more.')
  if (all.length > 1) return { type: 'all', of: all.map(each => parseSimpleStrategy(each, nowMs)) }
  if (any.length > 1) return { type: 'any', of: any.map(each => parseSimpleStrategy(each, nowMs)) }
  return parseSimpleStrategy(text, nowMs)
}

function parseSimpleStrategy(text: string, nowMs: number): SimpleStrategyArgument {
  const [, name = '', value] = /^\s*([^:\s]*)(?::(.*\S))?\s*$/.exec(text) ?? []
  const type = (Object.keys(strategySyntax) as Array<keyof typeof strategySyntax>).find(each => each === name)
  if (type === undefined && /\.m?[jt]s$/.test(text.trim())) return { type: 'module', path: text.trim() }
  if (type === undefined)
    throw new InvalidArgumentError(
      `There is no schedule "${text}". The schedules are ${Object.keys(strategySyntax).join(', ')}, or the path of a scheduling function such as ./schedule.ts.`
    )
  const strategy = parseStrategyParameters(type, value, nowMs)
  if (strategy === undefined)
    throw new InvalidArgumentError(`"${text}" is incomplete or wrong. The form is ${strategySyntax[type]}.`)
  return strategy
}

/** Parses the parameters of a built-in strategy. Returns undefined if their syntax is wrong. */
function parseStrategyParameters(
  type: BuiltInStrategy['type'],
  value: string | undefined,
  nowMs: number
): BuiltInStrategy | undefined {
  if (type === 'waves' || type === 'eager' || type === 'manual') return value === undefined ? { type } : undefined
  if (value === undefined) return undefined
  switch (type) {
    case 'at':
    case 'bigFlip':
      return { type, time: parseTimeOrDelay(value, nowMs) }
    case 'gradual':
      return { type, overMs: Math.max(1, parseDuration(value)) }
    case 'afterClass':
      return { type, class: value }
    case 'whenIdle':
      return /^\d{1,6}$/.test(value) ? { type, callsPerSecond: Number(value) } : undefined
    case 'rolling': {
      const [, count, group] = /^([1-9]\d{0,3})(?::([^:]+))?$/.exec(value) ?? []
      return count === undefined ? undefined : { type, maxUnavailable: Number(count), ...omitUndefined({ group }) }
    }
    case 'window':
      return parseWindowStrategy(value)
    case 'canary':
      return parseCanaryStrategy(value)
  }
}

function parseWindowStrategy(text: string): BuiltInStrategy | undefined {
  let window
  try {
    window = parseMaintenanceWindow(text)
  } catch {
    // The calling function reports the error and shows the correct syntax.
    return undefined
  }
  if (!isTimeZone(window.zone))
    throw new InvalidArgumentError(`There is no time zone ${window.zone}: write for example Europe/Berlin or UTC.`)
  return { type: 'window', ...window, days: [...window.days] }
}

function parseCanaryStrategy(text: string): BuiltInStrategy {
  const [, list = text, soak] = /^(.*):soak=(.*)$/.exec(text) ?? []
  const stages = list.split(',').map(parseStage)
  const percents = stages.flatMap(stage => ('percent' in stage ? [stage.percent] : []))
  if (percents.some((percent, i) => percent <= (percents[i - 1] ?? 0)))
    throw new InvalidArgumentError(
      `Each stage of a canary includes the ones before it, so the percentages must grow: ${percents.toSorted((a, b) => a - b).join('%,')}%.`
    )
  if (stages.length > 16) throw new InvalidArgumentError('A canary can have at most 16 stages: leave out some.')
  const soakMs = soak === undefined ? undefined : parseDuration(soak)
  if (soakMs !== undefined && soakMs > 86_400_000)
    throw new InvalidArgumentError('The soak time of a canary can be at most 24h: add stages for a slower roll-out.')
  return { type: 'canary', stages, ...omitUndefined({ soakMs }) }
}

/** Parses `10%`, `region=eu` or a peer id. */
function parseStage(text: string): RollOutStage {
  const percent = /^([1-9]\d?)%$/.exec(text)?.[1]
  if (percent !== undefined) return { percent: Number(percent) }
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (name !== undefined && value !== undefined) {
    const problem = validateLabels({ [name]: value })
    if (problem !== undefined) throw new InvalidArgumentError(problem)
    return { labels: { [name]: value } }
  }
  if (peerIdSchema.safeParse(text).success) return { peers: [text] }
  throw new InvalidArgumentError(
    `"${text}" names no peers: write a percentage from 1% to 99%, a label such as region=eu, or a complete peer id.`
  )
}

const windowPattern = /^(\S+)\s+(\d\d:\d\d)-(\d\d:\d\d)(?:\s+(\S+))?$/

/** Parses `sat,sun 02:00-05:00 Europe/Berlin`. Without a zone, the times are in UTC. @throws TypeError */
export function parseMaintenanceWindow(text: string): MaintenanceWindow {
  const [, days, from, to, zone = 'UTC'] = windowPattern.exec(text.trim()) ?? []
  if (days === undefined || from === undefined || to === undefined) throw new TypeError('no window')
  return { days: days.split(',').flatMap(parseWeekdays), from, to, zone }
}

/** Parses `mon`, `mon-fri`, `fri-mon` or `daily`. */
function parseWeekdays(text: string): MaintenanceWindow['days'] {
  if (text === 'daily') return weekdays
  const [first, last] = text.split('-').map(day => (weekdays as readonly string[]).indexOf(day))
  if (first === undefined || first < 0 || last === -1) throw new TypeError('no day')
  const length = last === undefined ? 1 : ((last - first + weekdays.length) % weekdays.length) + 1
  return [...weekdays, ...weekdays].slice(first, first + length)
}

/** Formats a maintenance window in the syntax that {@link parseMaintenanceWindow} accepts. */
export function formatMaintenanceWindow({ days, from, to, zone }: MaintenanceWindow): string {
  return `${days.length === weekdays.length ? 'daily' : days.join(',')} ${from}-${to} ${zone}`
}
