import { defined, effectivePolicy, type Json, type PeerState } from '@instar/core'
import { policyFieldSchema } from '../schema/policy-schema.js'
import { settingUnknownTo } from './stored-config.js'

/** The current value of one policy rule, and where the value comes from. */
export interface ShownRule {
  readonly rule: PolicyRule
  /** The rule's current value, if it has one. */
  readonly value?: Json
  readonly from: 'default' | 'file' | 'operator'
}

export type PolicyRule = (typeof policyFieldSchema.options)[number]

/**
 * Lists all rules of the operator's policy.
 *
 * @param file - the policy of the configuration file
 */
export function shownPolicy(state: Readonly<PeerState>, file: object): readonly ShownRule[] {
  const { fixedChannel } = state.config
  const holds = { ...effectivePolicy(state), ...defined({ channel: fixedChannel }) }
  return policyFieldSchema.options
    .filter(rule => rule !== 'channel' || holds.channel !== undefined)
    .map(rule => {
      if (rule === 'channel' && fixedChannel !== undefined) return { rule, value: fixedChannel, from: 'file' }
      const value = holds[rule]
      const from = rule in state.policy ? 'operator' : rule in file ? 'file' : 'default'
      return { rule, ...defined({ value: value as Json | undefined }), from }
    })
}

/** Removes the policy rules that the given release of the `instar` command does not know. The command of Instar 0.2.0 fails on an unknown rule. */
export function rulesFor(release: string, rules: readonly ShownRule[]): readonly ShownRule[] {
  return rules.filter(({ rule }) => settingUnknownTo(release, { policy: { [rule]: true } }) === undefined)
}
