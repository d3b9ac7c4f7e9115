import {
  defined,
  flawOfLabels,
  peerIdText,
  type SimpleStrategy,
  type Stage,
  weekdays,
  type MaintenanceWindow
} from '@instar/core'
import { isTimeZone } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import { parseDuration, parseMoment } from './values.js'

type BuiltIn = Exclude<SimpleStrategy, { type: 'function' }>

/** A built-in strategy, or the path of a scheduling function that is not built yet. */
export type WrittenPart = BuiltIn | { readonly type: 'module'; readonly path: string }

/** A strategy as the author has written it on the command line. */
export type WrittenStrategy =
  | WrittenPart
  | { readonly type: 'all' | 'any'; readonly of: readonly WrittenPart[] }
  | { readonly type: 'firstThen'; readonly peers: Stage; readonly first: WrittenPart; readonly others: WrittenPart }

/** The command-line syntax of each strategy. */
const forms = {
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
} satisfies Record<BuiltIn['type'], string>

/**
 * Parses a strategy, or a combination of strategies: `<a> and <b>`, `<a> or <b>`, or `<a> for <stage>, then <b>`. A stage is `10%`,
 * `region=eu` or a peer id. Each strategy can also be the path of a scheduling function.
 *
 * @throws InvalidArgumentError
 */
export function parseStrategy(text: string, nowMs: number): WrittenStrategy {
  const [, first, peers, others] = /^(.+) for (\S+), then (.+)$/.exec(text) ?? []
  if (first !== undefined && peers !== undefined && others !== undefined)
    return {
      type: 'firstThen',
      peers: parseStage(peers),
      first: parseSimple(first, nowMs),
      others: parseSimple(others, nowMs)
    }
  const all = text.split(' and ')
  const any = text.split(' or ')
  if (all.length > 1 && any.length > 1)
    throw new InvalidArgumentError(
      'A schedule cannot contain both "and" and "or": write a scheduling function for that.'
    )
  if (Math.max(all.length, any.length) > 8)
    throw new InvalidArgumentError('A schedule can combine at most 8 strategies: write a scheduling function for more.')
  if (all.length > 1) return { type: 'all', of: all.map(each => parseSimple(each, nowMs)) }
  if (any.length > 1) return { type: 'any', of: any.map(each => parseSimple(each, nowMs)) }
  return parseSimple(text, nowMs)
}

function parseSimple(text: string, nowMs: number): WrittenPart {
  const [, name = '', value] = /^\s*([^:\s]*)(?::(.*\S))?\s*$/.exec(text) ?? []
  const type = (Object.keys(forms) as Array<keyof typeof forms>).find(each => each === name)
  if (type === undefined && /\.m?[jt]s$/.test(text.trim())) return { type: 'module', path: text.trim() }
  if (type === undefined)
    throw new InvalidArgumentError(
      `There is no schedule "${text}". The schedules are ${Object.keys(forms).join(', ')}, or the path of a scheduling function such as ./schedule.ts.`
    )
  const strategy = strategyOf(type, value, nowMs)
  if (strategy === undefined)
    throw new InvalidArgumentError(`"${text}" is incomplete or wrong. The form is ${forms[type]}.`)
  return strategy
}

/** Parses the parameters of a built-in strategy. Returns undefined if their syntax is wrong. */
function strategyOf(type: BuiltIn['type'], value: string | undefined, nowMs: number): BuiltIn | undefined {
  if (type === 'waves' || type === 'eager' || type === 'manual') return value === undefined ? { type } : undefined
  if (value === undefined) return undefined
  switch (type) {
    case 'at':
    case 'bigFlip':
      return { type, time: parseMoment(value, nowMs) }
    case 'gradual':
      return { type, overMs: Math.max(1, parseDuration(value)) }
    case 'afterClass':
      return { type, class: value }
    case 'whenIdle':
      return /^\d{1,6}$/.test(value) ? { type, callsPerSecond: Number(value) } : undefined
    case 'rolling': {
      const [, count, group] = /^([1-9]\d{0,3})(?::([^:]+))?$/.exec(value) ?? []
      return count === undefined ? undefined : { type, maxUnavailable: Number(count), ...defined({ group }) }
    }
    case 'window':
      return windowOf(value)
    case 'canary':
      return canaryOf(value)
  }
}

function windowOf(text: string): BuiltIn | undefined {
  let window
  try {
    window = parseWindow(text)
  } catch {
    // The caller reports the error and shows the correct syntax.
    return undefined
  }
  if (!isTimeZone(window.zone))
    throw new InvalidArgumentError(`There is no time zone ${window.zone}: write for example Europe/Berlin or UTC.`)
  return { type: 'window', ...window, days: [...window.days] }
}

function canaryOf(text: string): BuiltIn {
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
  return { type: 'canary', stages, ...defined({ soakMs }) }
}

/** Parses `10%`, `region=eu` or a peer id. */
function parseStage(text: string): Stage {
  const percent = /^([1-9]\d?)%$/.exec(text)?.[1]
  if (percent !== undefined) return { percent: Number(percent) }
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (name !== undefined && value !== undefined) {
    const flaw = flawOfLabels({ [name]: value })
    if (flaw !== undefined) throw new InvalidArgumentError(flaw)
    return { labels: { [name]: value } }
  }
  if (peerIdText.safeParse(text).success) return { peers: [text] }
  throw new InvalidArgumentError(
    `"${text}" names no peers: write a percentage from 1% to 99%, a label such as region=eu, or a complete peer id.`
  )
}

const windowForm = /^(\S+)\s+(\d\d:\d\d)-(\d\d:\d\d)(?:\s+(\S+))?$/

/** Parses `sat,sun 02:00-05:00 Europe/Berlin`. Without a zone, the times are in UTC. @throws TypeError */
export function parseWindow(text: string): MaintenanceWindow {
  const [, days, from, to, zone = 'UTC'] = windowForm.exec(text.trim()) ?? []
  if (days === undefined || from === undefined || to === undefined) throw new TypeError('no window')
  return { days: days.split(',').flatMap(daysOf), from, to, zone }
}

/** Parses `mon`, `mon-fri`, `fri-mon` or `daily`. */
function daysOf(text: string): MaintenanceWindow['days'] {
  if (text === 'daily') return weekdays
  const [first, last] = text.split('-').map(day => (weekdays as readonly string[]).indexOf(day))
  if (first === undefined || first < 0 || last === -1) throw new TypeError('no day')
  const length = last === undefined ? 1 : ((last - first + weekdays.length) % weekdays.length) + 1
  return [...weekdays, ...weekdays].slice(first, first + length)
}

/** Formats a maintenance window in the syntax that {@link parseWindow} accepts. */
export function windowWords({ days, from, to, zone }: MaintenanceWindow): string {
  return `${days.length === weekdays.length ? 'daily' : days.join(',')} ${from}-${to} ${zone}`
}
