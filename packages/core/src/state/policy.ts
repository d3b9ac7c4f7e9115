import {
  defaultPolicy,
  findClassUpgrade,
  type HealthPolicy,
  type LocalPolicy,
  type PolicyField,
  type PolicyOverrides,
  resolveHealthPolicy
} from '@instar/formats'
import type { PeerState } from './state.js'
import type { StepContext } from './step-context.js'

/** Returns the policy that applies now. Each setting made at run time replaces the one in the configuration file. */
export function effectivePolicy({
  config,
  policy
}: {
  readonly config: { readonly policy: LocalPolicy }
  readonly policy: PolicyOverrides
}): LocalPolicy {
  const overrides = Object.entries(policy).map(([field, value]) => [
    field,
    value ?? defaultPolicy[field as PolicyField]
  ])
  return { ...config.policy, ...(Object.fromEntries(overrides) as Partial<LocalPolicy>) }
}

/** Changes policy settings at run time. `unset` names the settings to remove. The changes stay valid after a restart. */
export function changePolicy(context: StepContext, set: PolicyOverrides, unset: readonly PolicyField[] = []): void {
  const { state } = context
  const kept = Object.entries({ ...state.policy, ...set }).filter(([field]) => !unset.includes(field as PolicyField))
  state.policy = Object.fromEntries(kept)
  // The journal entry contains all settings, so only the newest entry matters.
  context.entries.push({ type: 'policy', set: state.policy })
  // Invalidate all schedule decisions, because they were based on the old policy.
  state.rosterRevision++
  state.schedulesRestMonoMs = -Infinity
  for (const progress of state.versions.values()) progress.schedule = undefined
}

/** Holds or resumes all upgrades. Handles the `hold` and `resume` commands when no version is given. */
export function setHoldOnAllVersions(context: StepContext, isHeld: boolean): void {
  if (isHeld && effectivePolicy(context.state).hold === 'unload') return
  if (isHeld || context.state.config.policy.hold) changePolicy(context, { hold: isHeld })
  else changePolicy(context, {}, ['hold'])
}

/** Returns the health policy for the trial of a version, with its timeout multiplied by this peer's `limitFactor`. */
export function resolveTrialHealthPolicy({ lineage, log, config }: Readonly<PeerState>, version: number): HealthPolicy {
  const policy = resolveHealthPolicy(lineage === undefined ? undefined : findClassUpgrade(log, lineage, version))
  return { ...policy, timeoutMs: policy.timeoutMs * config.timing.limitFactor }
}
