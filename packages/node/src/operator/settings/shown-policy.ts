import { defined, effectivePolicy, InstarError, type Json, type PeerState } from '@instar/core'
import { policyFieldSchema } from '../schema/policy-schema.js'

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
  const holds = effectivePolicy(state)
  return policyFieldSchema.options.map(rule => {
    const value = holds[rule]
    const from = rule in state.policy ? 'operator' : rule in file ? 'file' : 'default'
    return { rule, ...defined({ value: value as Json | undefined }), from }
  })
}

/** Refuses an immediate upgrade to a version that is on hold or above the highest allowed version. @throws InstarError BadInput */
export function assertMayGoNow(state: Readonly<PeerState>, version: number): void {
  const { hold, highestVersion } = effectivePolicy(state)
  const isHeld = hold || (state.update.versions.get(version) ?? state.versions.get(version))?.held === true
  const isAbove = highestVersion !== undefined && version > highestVersion
  if (!isHeld && !isAbove) return
  const why = isHeld
    ? `The operator holds version ${version} on this peer, and "go now" does not end that: run \`instar resume --local\` first.`
    : `The policy of this peer allows no version above ${highestVersion}, and "go now" does not change that: run \`instar peer policy highest-version\` first.`
  throw new InstarError('BadInput', why)
}
