import type { HostPlan, StateMeta } from '@instar/core'
import { keep } from '../open/kept-states.js'
import { upgraded, rolledBack } from './relabel.js'

/**
 * Returns the new `meta` record if a running host can switch to the plan, or `undefined` if a new process is needed. A running host can
 * switch only if it needs no new code and no new state: for a twin upgrade, its rollback, or the end of a trial (§8, §10).
 *
 * @param building versions whose state is still being built. The switch does not stop these builds.
 */
export function takenOver(
  plan: HostPlan,
  meta: StateMeta,
  building: ReadonlySet<number>,
  nowMs: number
): StateMeta | undefined {
  const moved = movedTo(plan, meta)
  if (moved === undefined) return undefined
  const { before, ...rest } = moved
  const future = plan.future.filter(each => !building.has(each.revision))
  const isSame = sameKeys(moved.spaces.past, plan.past) && sameKeys(moved.spaces.future, future)
  if (!isSame || moved.withdrawn !== undefined) return undefined
  // If the plan needs a copy of the old state for rollback, that copy must already exist. Only a new process can create it.
  if (plan.rollback?.by === 'copy') return before === undefined ? undefined : moved
  return before === undefined ? rest : keep(rest, before, nowMs)
}

function movedTo({ object, steps, rollBack }: HostPlan, meta: StateMeta): StateMeta | undefined {
  if (object.version === meta.current) return meta
  // Most rollbacks need a new process, which unloads the faulty code. A twin upgrade is the exception and is rolled back in this process,
  // because a new process would still run the new version's code.
  if (rollBack !== undefined)
    return rollBack === 'exact' && object.revision !== meta.revision ? rolledBack(meta, object) : undefined
  let moved: StateMeta | undefined = meta
  for (const step of steps) {
    if (step.to <= meta.current) continue
    moved = moved.current === step.from && step.transform === 'mapping' ? upgraded(moved, step) : undefined
    if (moved === undefined) return undefined
  }
  return moved.current === object.version ? moved : undefined
}

function sameKeys(spaces: Readonly<Record<string, string>>, plans: HostPlan['past']): boolean {
  return plans.length === Object.keys(spaces).length && plans.every(each => spaces[each.revision] !== undefined)
}
