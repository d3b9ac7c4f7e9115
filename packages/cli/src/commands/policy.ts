import {
  defined,
  durationWords,
  InstarError,
  type Json,
  type LocalPolicy,
  type MaintenanceWindow,
  type PolicyOverrides,
  sizeWords
} from '@instar/core'
import type { PolicyChange, ShownRule, PolicyRule } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Output } from '../io.js'
import { addDryRunOption, type PeerOptions, type WriteOptions } from '../options/global.js'
import { parseWindow, windowWords } from '../options/schedule.js'
import { parseDuration, parseChannel } from '../options/values.js'

type Options = PeerOptions & WriteOptions & { readonly remove?: readonly string[] }

const sources = { default: 'the default', file: 'config.json', operator: 'instar peer policy' } as const

export function addPeerPolicy(peer: Command): void {
  const command = peer
    .command('policy')
    .argument('[rule]', 'the rule to set; see the list below')
    .argument('[value...]', 'its new value')
    .summary('show or limit when and how this peer upgrades')
    .description(
      'Shows the local policy of a running peer, or sets one rule, for example a maintenance window. The policy has priority over the schedule of every upgrade. A value that you set overrides config.json, and survives restarts. An upgrade that has already started continues. No rule prevents a rollback.'
    )
    .option('--remove <rules...>', 'return these rules to their values in config.json, or to their defaults')
    .addHelpText(
      'after',
      `
Rules:
${Object.entries(policyRules)
  .map(([name, { form }]) => `  ${name.padEnd(20)}${form}`)
  .join('\n')}

What each rule does:
  hold                blocks all upgrades; with "unload", no code of a newer version runs
  ask                 loads and installs only versions that you have approved with instar peer approve
  approve             approves every upgrade that has the schedule "manual"
  go-now              skips all schedules; maintenance windows still apply
  channel             installs the releases of this channel; the peer waits until one upgrades from its version
  highest-version     blocks all versions above the given version
  keep-out            does not even load versions that are blocked by "hold" or "highest-version"
  windows             lets upgrades begin only inside the given maintenance windows
  old-states          limits how long the states of old versions are kept, and their total size

Examples:
  $ instar peer policy
  $ instar peer policy highest-version 3 --data ./one
  $ instar peer policy windows "sat,sun 01:00-05:00 Europe/Berlin" "daily 03:00-03:30" --data ./one
  $ instar peer policy --remove windows --data ./one`
    )
    .run(async (io, name: string | undefined, words: readonly string[], options: Options) => {
      const { remove = [] } = options
      if (name === undefined && remove.length === 0) {
        show(await withPeer(options, io, client => client.policy()), io)
        return
      }
      const wanted = defined({
        set: name === undefined ? undefined : (parseRule(name, words) as PolicyChange['set']),
        unset: options.remove?.map(each => ruleNamed(each).rule)
      })
      const isDry = options.dryRun === true
      const rules = await withPeer(options, io, client => (isDry ? client.policy() : client.changePolicy(wanted)))
      if (isDry) io.line(`Dry run: ${[name ?? [], remove].flat().join(' and ')} would be changed. Now:`)
      show(rules, io)
    })
  addDryRunOption(command)
}

function show(rules: readonly ShownRule[], output: Output): void {
  output.result({ rules }, () =>
    output.table(
      ['RULE', 'VALUE', 'FROM'],
      rules.map(({ rule, value, from }) => {
        const name = ruleName(rule)
        return [name, value === undefined ? 'none' : ruleNamed(name).show(value), sources[from]]
      })
    )
  )
}

interface RuleWords {
  readonly rule: PolicyRule
  readonly form: string
  readonly parse: (words: readonly string[]) => PolicyOverrides
  readonly show: (value: Json) => string
}

const isOn = (words: readonly string[]): boolean => one(words, { on: true, off: false })
const onOff = (value: Json): string => (value === true ? 'on' : 'off')

const policyRules: Readonly<Record<string, RuleWords>> = {
  hold: {
    rule: 'hold',
    form: 'on | unload | off',
    parse: words => ({ hold: one(words, { on: true, unload: 'unload', off: false } as const) }),
    show: value => (value === 'unload' ? value : onOff(value))
  },
  ask: { rule: 'ask', form: 'on | off', parse: words => ({ ask: isOn(words) }), show: onOff },
  approve: { rule: 'approve', form: 'on | off', parse: words => ({ approve: isOn(words) }), show: onOff },
  'go-now': { rule: 'goNow', form: 'on | off', parse: words => ({ goNow: isOn(words) }), show: onOff },
  channel: {
    rule: 'channel',
    form: 'a name, like beta or stable',
    parse: words => ({ channel: parseChannel(words.join(' ')) }),
    show: value => value as string
  },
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
  }
}

/** Returns the policy setting with this name. @throws InstarError BadInput */
function ruleNamed(name: string): RuleWords {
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
  return `kept for ${durationWords(keepMs)}, up to ${sizeWords(bytesMax)}`
}
