// Decides whether a switch can overlap two releases. The newer of the two releases must declare `overlap`, even if the switch is a
// rollback. In addition, the two releases must not share anything that the peer copies or restores, or that only one of them can use at a
// time.

import type { StateRehearsalSummary } from '@instar/core'
import { endpointsOf, findOverlapBlocker, listDatabaseVolumes, toDatabaseBinding, type HostPlan } from '@instar/formats'
import { resolveEndpointSettings } from '@instar/driver'
import { isDataFolderUnused } from '../files/directories.js'
import { listRootVolumeNames } from '../files/roots.js'
import type { ProgramJob } from '../launch/environment.js'

/** Whether two releases overlap, or why not. Both fields are absent if the authors have not requested an overlap, or if no other release runs. */
export type OverlapDecision = Pick<StateRehearsalSummary, 'overlaps' | 'whyNoOverlap'>

/** Decides whether the `next` program can start while the `running` program still serves. `plan` is the plan to which `next` belongs. */
export function decideOverlap(plan: HostPlan, running: ProgramJob | undefined, next: ProgramJob): OverlapDecision {
  if (running === undefined || running.version === next.version) return {}
  const [older, newer] = plan.rollBack === undefined ? [running, next] : [next, running]
  if (newer.program.overlap !== true) return {}
  // Ignore the migration of the older release, because it belongs to an earlier upgrade.
  const migrated = { ...older, program: { ...older.program, migrate: undefined } }
  const whyNoOverlap =
    findReleaseBlocker(newer) ?? findReleaseBlocker(migrated) ?? findSwitchBlocker(plan, running, next)
  return whyNoOverlap === undefined ? { overlaps: true } : { whyNoOverlap }
}

function findReleaseBlocker({ program, version, values }: ProgramJob): string | undefined {
  const declared = findOverlapBlocker(program)
  if (declared !== undefined) return `version ${version} ${declared}`
  const own = listDatabaseVolumes(program).find(
    ([name]) => toDatabaseBinding(values[`database.${name}`])?.isOwn !== false
  )
  return own && `the database ${own[0]} is not bound as shared`
}

function findSwitchBlocker(plan: HostPlan, running: ProgramJob, next: ProgramJob): string | undefined {
  const steps = plan.rollBack === undefined ? plan.steps.filter(each => each.from >= running.version) : []
  const included = steps.flatMap(each => each.included ?? []).find(each => each.program?.migrate !== undefined)
  const pinned = endpointsOf(next.program).find(
    ({ name }) => resolveEndpointSettings(name, next.values).port !== undefined
  )
  if (steps.length > 1 || plan.skips === true) return 'the upgrade passes several versions'
  if (included !== undefined) return `the upgrade includes the migration of version ${included.version}`
  if (steps.some(({ missing = [] }) => missing.length > 0)) return 'the data lacks a step'
  if (plan.rollBack === 'transform') return 'the rollback runs a migration'
  if (plan.rollBack === 'copy' && next.program.afterRestore !== undefined)
    return `version ${next.version} runs a command after a restore`
  if (!isDataFolderUnused(next.stateDirectory)) return 'the data folder is adopted, or has files'
  if (pinned !== undefined) return `the operator has pinned the endpoint ${pinned.name}`
  // Releases with the same image share one writable layer, which two overlay mounts at once would corrupt.
  const isSameImage = listRootVolumeNames(next.program).some(name =>
    listRootVolumeNames(running.program).includes(name)
  )
  return isSameImage ? 'both have the same image, whose files only one of them may change' : undefined
}
