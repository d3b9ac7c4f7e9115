import type { PolicyChange, ShownRule } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io, Output } from '../io.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { parseRule, policyRules, ruleName, ruleNamed } from '../options/policy-rule.js'

const sources = { default: 'the default', file: 'config.json', operator: 'instar policy set' } as const

/** Adds the command `policy show`. The local policy of a peer has priority over the schedule of every upgrade. */
export function addPolicyShow(policy: Command): void {
  const command = policy
    .command('show')
    .summary('show the local policy of a peer')
    .description(
      'Shows the local policy: the rules that restrict upgrades at this peer. For each rule, the command shows the value and where the value comes from: the default, config.json, or instar policy set.'
    )
    .examples('instar policy show --data ./one')
    .run(async (io, options: PeerOptions) => {
      show(await withPeer(options, io, async client => client.policy()), io)
    })
  addPeerOptions(command)
}

export function addPolicySet(policy: Command): void {
  const command = policy
    .command('set')
    .argument('<rule>', `one of ${Object.keys(policyRules).join(', ')}`)
    .argument('<value...>', 'the new value; see the list of rules below')
    .summary('set a rule of the local policy')
    .description(
      'Sets one rule of the local policy of a running peer, for example a maintenance window. The value overrides config.json until you run instar policy unset, and it survives restarts. An upgrade that has already started continues. No rule prevents a rollback.'
    )
    .addHelpText(
      'after',
      `
Rules:
${Object.entries(policyRules)
  .map(([name, { form }]) => `  ${name.padEnd(20)}${form}`)
  .join('\n')}

What each rule does:
  hold                blocks all upgrades
  approve             approves every upgrade that has the schedule "manual"
  go-now              skips all schedules; maintenance windows still apply
  highest-version     blocks all versions above the given version
  keep-out            does not even load versions that are blocked by "hold" or "highest-version"
  windows             lets upgrades begin only inside the given maintenance windows
  old-states          limits how long the states of old versions are kept, and their total size
  restart-limit       stops restarting the service after the given number of crashes in a row

Examples:
  $ instar policy set highest-version 3 --data ./one
  $ instar policy set windows "sat,sun 01:00-05:00 Europe/Berlin" "daily 03:00-03:30" --data ./one
  $ instar policy set restart-limit 10 --data ./one`
    )
    .run(async (io, name: string, words: readonly string[], options: PeerOptions & WriteOptions) => {
      await change(io, options, { set: parseRule(name, words) as PolicyChange['set'] }, `${name} would be set.`)
    })
  addPeerOptions(addDryRunOption(command))
}

export function addPolicyUnset(policy: Command): void {
  const command = policy
    .command('unset')
    .argument('<rule...>', `one or more of ${Object.keys(policyRules).join(', ')}`)
    .summary('undo policy set for some rules')
    .description(
      'Removes values that were set with instar policy set. Each rule reverts to its value in config.json, or to its default.'
    )
    .examples('instar policy unset highest-version windows --data ./one')
    .run(async (io, names: readonly string[], options: PeerOptions & WriteOptions) => {
      const unset = names.map(name => ruleNamed(name).rule)
      await change(io, options, { unset }, `${names.join(' and ')} would be unset.`)
    })
  addPeerOptions(addDryRunOption(command))
}

async function change(
  io: Io,
  options: PeerOptions & WriteOptions,
  policy: PolicyChange,
  dryWords: string
): Promise<void> {
  const isDry = options.dryRun === true
  const rules = await withPeer(options, io, async client => (isDry ? client.policy() : client.changePolicy(policy)))
  if (isDry) io.line(`Dry run: ${dryWords} Now:`)
  show(rules, io)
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
