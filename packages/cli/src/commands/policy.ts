import {
  formatDuration,
  formatSize,
  InstarError,
  type Json,
  type LocalPolicy,
  type MaintenanceWindow,
  omitUndefined,
  type PolicyOverrides
} from '@instar/formats'
import type { PolicyChange, PolicyRuleName, PolicyRuleStatus } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { CommandOutput } from '../io.js'
import { addDryRunOption, type DryRunOptions, type PeerCommandOptions } from '../options/global.js'
import { formatMaintenanceWindow, parseMaintenanceWindow } from '../options/schedule.js'
import { parseDuration, parseChannel } from '../options/values.js'

type Options = PeerCommandOptions & DryRunOptions & { readonly remove?: readonly string[] }

const ruleSourceLabels = { default: 'the default', file: 'config.json', operator: 'instar peer policy' } as const

export function addPeerPolicyCommand(peer: CliCommand): void {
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
        printPolicy(await withControlClient(options, io, client => client.policy()), io)
        return
      }
      const wanted = omitUndefined({
        set: name === undefined ? undefined : (parsePolicyRule(name, words) as PolicyChange['set']),
        unset: options.remove?.map(each => findPolicyRule(each).rule)
      })
      const isDry = options.dryRun === true
      const rules = await withControlClient(options, io, client =>
        isDry ? client.policy() : client.changePolicy(wanted)
      )
      if (isDry) io.line(`Dry run: ${[name ?? [], remove].flat().join(' and ')} would be changed. Now:`)
      printPolicy(rules, io)
    })
  addDryRunOption(command)
}

function printPolicy(rules: readonly PolicyRuleStatus[], output: CommandOutput): void {
  output.result({ rules }, () =>
    output.table(
      ['RULE', 'VALUE', 'FROM'],
      rules.map(({ rule, value, from }) => {
        const name = toPolicyRuleCliName(rule)
        return [name, value === undefined ? 'none' : findPolicyRule(name).show(value), ruleSourceLabels[from]]
      })
    )
  )
}

interface PolicyRuleSyntax {
  readonly rule: PolicyRuleName
  readonly form: string
  readonly parse: (words: readonly string[]) => PolicyOverrides
  readonly show: (value: Json) => string
}

const parseOnOff = (words: readonly string[]): boolean => parseChoice(words, { on: true, off: false })
const formatOnOff = (value: Json): string => (value === true ? 'on' : 'off')

const policyRules: Readonly<Record<string, PolicyRuleSyntax>> = {
  hold: {
    rule: 'hold',
    form: 'on | unload | off',
    parse: words => ({ hold: parseChoice(words, { on: true, unload: 'unload', off: false } as const) }),
    show: value => (value === 'unload' ? value : formatOnOff(value))
  },
  ask: { rule: 'ask', form: 'on | off', parse: words => ({ ask: parseOnOff(words) }), show: formatOnOff },
  approve: { rule: 'approve', form: 'on | off', parse: words => ({ approve: parseOnOff(words) }), show: formatOnOff },
  'go-now': { rule: 'goNow', form: 'on | off', parse: words => ({ goNow: parseOnOff(words) }), show: formatOnOff },
  channel: {
    rule: 'channel',
    form: 'a name, like beta or stable',
    parse: words => ({ channel: parseChannel(words.join(' ')) }),
    show: value => value as string
  },
  'highest-version': {
    rule: 'highestVersion',
    form: 'a version, or none',
    parse: words => ({ highestVersion: parseVersionOrNone(words) }),
    show: value => `v${JSON.stringify(value)}`
  },
  'keep-out': {
    rule: 'keepOut',
    form: 'on | off',
    parse: words => ({ keepOut: parseOnOff(words) }),
    show: formatOnOff
  },
  windows: {
    rule: 'windows',
    form: 'one or more like "mon-fri 22:00-06:00 Europe/Berlin", or none',
    parse: words => ({ windows: isNone(words) ? null : words.map(parseMaintenanceWindow) }),
    show: value => (value as unknown as readonly MaintenanceWindow[]).map(formatMaintenanceWindow).join('; ')
  },
  'old-states': {
    rule: 'oldStates',
    form: 'a duration and a size, like 7d 10GiB',
    parse: words => ({ oldStates: parseOldStates(words) }),
    show: value => formatOldStates(value as unknown as LocalPolicy['oldStates'])
  }
}

/** Returns the policy setting with this name. @throws InstarError BadInput */
function findPolicyRule(name: string): PolicyRuleSyntax {
  const found = Object.hasOwn(policyRules, name) ? policyRules[name] : undefined
  if (found !== undefined) return found
  throw new InstarError('BadInput', `There is no rule ${name}. The rules are ${Object.keys(policyRules).join(', ')}.`)
}

/** Parses the value of a policy setting. @throws InstarError BadInput */
export function parsePolicyRule(name: string, words: readonly string[]): PolicyOverrides {
  const rule = findPolicyRule(name)
  try {
    return rule.parse(words)
  } catch (thrown) {
    throw new InstarError('BadInput', `"${words.join(' ')}" is not a valid value of ${name}. Expected: ${rule.form}.`, {
      cause: thrown
    })
  }
}

export function toPolicyRuleCliName(rule: PolicyRuleName): string {
  return Object.entries(policyRules).find(([, words]) => words.rule === rule)?.[0] ?? rule
}

function isNone(words: readonly string[]): boolean {
  return words.length === 1 && words[0] === 'none'
}

function parseChoice<T>(words: readonly string[], choices: Readonly<Record<string, T>>): T {
  const word = words.join(' ')
  const chosen = Object.hasOwn(choices, word) ? choices[word] : undefined
  if (chosen === undefined) throw new TypeError('no such choice')
  return chosen
}

function parseVersionOrNone(words: readonly string[]): number | null {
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

function formatOldStates({ keepMs, bytesMax }: LocalPolicy['oldStates']): string {
  return `kept for ${formatDuration(keepMs)}, up to ${formatSize(bytesMax)}`
}
