import {
  durationWords,
  InstarError,
  type Json,
  type LocalPolicy,
  type MaintenanceWindow,
  type PolicyOverrides
} from '@instar/core'
import type { PolicyRule } from '@instar/node/control'
import { toSizeWords } from '../output/size-words.js'
import { parseDuration } from './duration.js'
import { parseWindow, windowWords } from './window.js'

interface RuleWords {
  readonly rule: PolicyRule
  readonly form: string
  readonly parse: (words: readonly string[]) => PolicyOverrides
  readonly show: (value: Json) => string
}

const isOn = (words: readonly string[]): boolean => one(words, { on: true, off: false })
const onOff = (value: Json): string => (value === true ? 'on' : 'off')

export const policyRules: Readonly<Record<string, RuleWords>> = {
  hold: { rule: 'hold', form: 'on | off', parse: words => ({ hold: isOn(words) }), show: onOff },
  approve: { rule: 'approve', form: 'on | off', parse: words => ({ approve: isOn(words) }), show: onOff },
  'go-now': { rule: 'goNow', form: 'on | off', parse: words => ({ goNow: isOn(words) }), show: onOff },
  'highest-version': {
    rule: 'highestVersion',
    form: 'a version, or none',
    parse: words => ({ highestVersion: count(words) }),
    show: value => `v${JSON.stringify(value)}`
  },
  'keep-out': { rule: 'keepOut', form: 'on | off', parse: words => ({ keepOut: isOn(words) }), show: onOff },
  windows: {
    rule: 'windows',
    form: 'one or more like "mon-fri 22:00-06:00 Europe/Berlin", or none',
    parse: words => ({ windows: isNone(words) ? null : words.map(parseWindow) }),
    show: value => (value as unknown as readonly MaintenanceWindow[]).map(windowWords).join('; ')
  },
  'old-states': {
    rule: 'oldStates',
    form: 'a duration and a size, like 7d 10GiB',
    parse: words => ({ oldStates: parseOldStates(words) }),
    show: value => oldStatesWords(value as unknown as LocalPolicy['oldStates'])
  },
  'restart-limit': {
    rule: 'restartLimit',
    form: 'crashes in a row, or none',
    parse: words => ({ restartLimit: count(words) }),
    show: value => `${JSON.stringify(value)} in a row`
  }
}

/** Returns the policy setting with this name. @throws InstarError BadInput */
export function ruleNamed(name: string): RuleWords {
  const found = Object.hasOwn(policyRules, name) ? policyRules[name] : undefined
  if (found !== undefined) return found
  throw new InstarError('BadInput', `There is no rule ${name}. The rules are ${Object.keys(policyRules).join(', ')}.`)
}

/** Parses the value of a policy setting. @throws InstarError BadInput */
export function parseRule(name: string, words: readonly string[]): PolicyOverrides {
  const rule = ruleNamed(name)
  try {
    return rule.parse(words)
  } catch (thrown) {
    throw new InstarError('BadInput', `"${words.join(' ')}" is not a valid value of ${name}. Expected: ${rule.form}.`, {
      cause: thrown
    })
  }
}

export function ruleName(rule: PolicyRule): string {
  return Object.entries(policyRules).find(([, words]) => words.rule === rule)?.[0] ?? rule
}

function isNone(words: readonly string[]): boolean {
  return words.length === 1 && words[0] === 'none'
}

function one<T>(words: readonly string[], choices: Readonly<Record<string, T>>): T {
  const word = words.join(' ')
  const chosen = Object.hasOwn(choices, word) ? choices[word] : undefined
  if (chosen === undefined) throw new TypeError('no such choice')
  return chosen
}

function count(words: readonly string[]): number | null {
  if (isNone(words)) return null
  const digits = words.length === 1 ? /^v?([1-9]\d{0,6})$/.exec(words[0] ?? '')?.[1] : undefined
  if (digits === undefined) throw new TypeError('no number')
  return Number(digits)
}

const unitBytes: Readonly<Record<string, number>> = {
  B: 1,
  kB: 1e3,
  MB: 1e6,
  GB: 1e9,
  TB: 1e12,
  KiB: 2 ** 10,
  MiB: 2 ** 20,
  GiB: 2 ** 30,
  TiB: 2 ** 40
}

function parseOldStates(words: readonly string[]): LocalPolicy['oldStates'] {
  const [keep = '', size = '', ...rest] = words
  const [, digits, unit = ''] = /^(\d+(?:\.\d+)?)([kMGT]?B|[KMGT]iB)$/.exec(size) ?? []
  if (digits === undefined || rest.length > 0) throw new TypeError('no size')
  return { keepMs: parseDuration(keep), bytesMax: Math.round(Number(digits) * (unitBytes[unit] ?? 1)) }
}

function oldStatesWords({ keepMs, bytesMax }: LocalPolicy['oldStates']): string {
  return `kept for ${durationWords(keepMs)}, up to ${toSizeWords(bytesMax)}`
}
