import { effectivePolicy, type PeerState } from '@instar/core'
import { type Json, omitUndefined } from '@instar/formats'
import { policyFieldSchema } from '../schema/policy-schema.js'
import { findUnsupportedSetting } from './stored-config.js'

/** The current value of one policy rule, and where the value comes from. */
export interface PolicyRuleStatus {
  readonly rule: PolicyRuleName
  /** The rule's current value, if it has one. */
  readonly value?: Json
  readonly from: 'default' | 'file' | 'operator'
}

export type PolicyRuleName = (typeof policyFieldSchema.options)[number]

/**
 * Lists all rules of the operator's policy.
 *
 * @param file - the policy of the configuration file
 */
export function listPolicyRules(state: Readonly<PeerState>, file: object): readonly PolicyRuleStatus[] {
  const { fixedChannel } = state.config
  const effective = { ...effectivePolicy(state), ...omitUndefined({ channel: fixedChannel }) }
  return policyFieldSchema.options
    .filter(rule => rule !== 'channel' || effective.channel !== undefined)
    .map(rule => {
      if (rule === 'channel' && fixedChannel !== undefined) return { rule, value: fixedChannel, from: 'file' }
      const value = effective[rule]
      const from = rule in state.policy ? 'operator' : rule in file ? 'file' : 'default'
      return { rule, ...omitUndefined({ value: value as Json | undefined }), from }
    })
}

/**
 * Removes the policy rules that the given release of the `instar` command does not know. The `instar` command of release 0.2.0 fails if it
 * receives an unknown rule.
 */
export function selectRulesKnownToCliRelease(
  release: string,
  rules: readonly PolicyRuleStatus[]
): readonly PolicyRuleStatus[] {
  return rules.filter(({ rule }) => findUnsupportedSetting(release, { policy: { [rule]: true } }) === undefined)
}
