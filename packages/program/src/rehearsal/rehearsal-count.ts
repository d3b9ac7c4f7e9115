// Counts the data on a rehearsal's copy, before and after the migration (docs/concepts/health.md#the-count). Each count has two phases.
// Database servers are queried while the release still runs. The files are counted after it has stopped.

import { setTimeout as delay } from 'node:timers/promises'
import {
  formatDuration,
  isDeclaredLoss,
  listUndeclaredLosses,
  type DataCount,
  type DataCountRequest
} from '@instar/core'
import {
  findAbandonedDatabases,
  isLargeEnoughToDetectLoss,
  listFoldersToCount,
  type UpgradeCountContext
} from '../count/counted-parts.js'
import { takeFileInventory } from '../count/file-inventory.js'
import { compareInventories } from '../count/find-losses.js'
import type { DataInventory } from '../count/inventory.js'
import { listGapsForCrashedServers, takeServerInventory, type ServerInventory } from '../count/server-inventory.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import { isInFirstStart } from '../supervisor/queries.js'
import { createVersionJob, runSettledCheck } from '../switch/switch-steps.js'
import type { RehearsalContext } from './rehearsal-copy.js'

/**
 * How long a release may take to pass its `settled` check, which fails while background work is in progress. The old release has less time,
 * because it has just passed the check on the real data.
 */
const settleMsMax = { old: 10_000, next: 60_000 }
const settledEveryMs = 250
/**
 * How long a rehearsal waits before it counts the data, if the release has no `settled` check to signal the end of its background work.
 * Some programs open their port first, and migrate right afterwards.
 */
const settleDelayMs = 1000
/**
 * How long a rehearsal waits for the new release's startup migration before it counts the data. Without a health check, the peer assumes
 * that this migration lasts for the whole start timeout. Waiting that long would delay a good release too much.
 */
const firstStartWaitMs = 2000
const earlyGap = 'later changes in the first start were not counted, because a service has no health check'
const serverCountMsMax = 60_000
const abandonedDatabasesMax = 100

/** Whether the rehearsal should count rows and files. It should if counting is enabled, and the copy holds data that a release could lose. */
export async function shouldCountData(init: RehearsalContext): Promise<boolean> {
  if (init.counts === undefined) return false
  const { parts } = await listFoldersToCount(toCountedUpgrade(init), 'before')
  const results = await Promise.all(parts.map(each => isLargeEnoughToDetectLoss(each).catch(() => true)))
  return init.databaseCopies.length > 0 || results.includes(true)
}

/** Waits until the old release has finished its startup work, and then counts the rows in its database servers. */
export async function countOldReleaseRows(init: RehearsalContext, runner: ProgramRunner): Promise<ServerInventory> {
  init.onProgress({ stage: 'counting the data' })
  await awaitSettled(runner, settleMsMax.old, init.signal)
  return countAtServers(init, runner)
}

/**
 * Waits until the new release has finished its migrations, and then counts the rows in its database servers. In the result, `isEarly` means
 * that the wait timed out, so a process may still have been migrating.
 */
export async function countNewReleaseRows(
  init: RehearsalContext,
  runner: ProgramRunner
): Promise<ServerInventory & { isEarly?: boolean }> {
  const [{ signal, overlays }, processes] = [init, runner.started?.processes]
  init.onProgress({ stage: 'counting the data' })
  const late = AbortSignal.timeout(overlays === undefined ? init.plan.limits.transformMs : firstStartWaitMs)
  // Ignore a crash of the new release here. Crashes are evaluated later, in the trial that follows the real switch.
  await processes?.awaitMigrations(AbortSignal.any([signal, late])).catch(() => signal.throwIfAborted())
  if (await awaitSettled(runner, settleMsMax.next, signal))
    return {
      isEarly: late.aborted && processes?.state.processes.some(isInFirstStart) === true,
      ...(await countAtServers(init, runner))
    }
  // Do not count the data if the release has not passed its `settled` check, because an unfinished migration can look like data loss.
  const cause = `the new release did not pass its \`settled\` check within ${formatDuration(settleMsMax.next)}`
  return { databases: [], gaps: [{ name: '', cause }] }
}

async function countAtServers({ signal }: RehearsalContext, runner: ProgramRunner): Promise<ServerInventory> {
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), serverCountMsMax)
  const observed = await takeServerInventory(runner, AbortSignal.any([signal, late.signal]))
  clearTimeout(timer)
  signal.throwIfAborted()
  return observed
}

/**
 * Counts the files before the migration, and returns a function that counts them again after the migration. No program may run during
 * either count.
 *
 * @param old the row counts from the old release's database servers. Absent if the old release has not run on this copy
 */
export async function beginDataCount(
  init: RehearsalContext,
  order: DataCountRequest,
  old: ServerInventory | undefined
) {
  const before = await takeInventory(init, 'before', old)
  return async (next: ServerInventory): Promise<DataCount> => {
    const cause = 'the running release has not run on the copy'
    const unmatched =
      old === undefined
        ? next.databases.map(({ name }) => ({ name, cause }))
        : [...listGapsForCrashedServers(old, next), ...listGapsForCrashedServers(next, old)]
    const after = await takeInventory(init, 'after', { ...next, gaps: [...next.gaps, ...unmatched] })
    return compareInventories(before, after, order)
  }
}

/**
 * Completes a rehearsal's data count by adding abandoned databases. These are databases in the old image's file system that a new image or
 * a new mount hides. Finding them needs no running program, so they are reported even if the rehearsal is skipped.
 */
export async function completeDataCount(
  init: RehearsalContext,
  {
    count,
    skipped,
    isEarly
  }: { readonly count?: DataCount; readonly skipped?: string; readonly isEarly?: boolean | undefined }
): Promise<DataCount | undefined> {
  if (init.counts === undefined) return undefined
  const upgrade = toCountedUpgrade(init)
  const [{ findings: all, gaps }, { declared }] = [await findAbandonedDatabases(upgrade), init.counts]
  // List the losses that the authors have not declared first. If the list is too long, the declared losses are then the ones that are cut off.
  const losses = [false, true]
    .flatMap(side => all.filter(each => isDeclaredLoss(declared, each.subject) === side))
    .slice(0, abandonedDatabasesMax)
  if (skipped !== undefined) return losses.length === 0 ? undefined : { counted: {}, gaps, findings: losses }
  const rest = count ?? (await listOnlyGaps(upgrade, init.counts))
  return {
    ...rest,
    gaps: [...new Set([...gaps, ...rest.gaps, ...(isEarly ? [earlyGap] : [])])],
    findings: [...losses, ...rest.findings]
  }
}

/** Whether a rehearsal's data count shows a loss that the authors have not declared, and that a second run of the migration might not reproduce. */
export function hasUnconfirmedDataLoss(count: DataCount | undefined, order: DataCountRequest | undefined): boolean {
  return listUndeclaredLosses(count, order).some(each => each.check !== 'database')
}

/**
 * Whether a rehearsal's data count shows a loss that the authors have not declared, but was taken while the new release may still have been
 * migrating (its first start). An unfinished migration can look like data loss.
 */
export function hasDataLossDuringFirstStart(
  count: DataCount | undefined,
  order: DataCountRequest | undefined
): boolean {
  return count?.gaps.includes(earlyGap) === true && hasUnconfirmedDataLoss(count, order)
}

async function listOnlyGaps(upgrade: UpgradeCountContext, order: DataCountRequest): Promise<DataCount> {
  const empty: DataInventory = { databases: [], folders: new Map(), gaps: [] }
  return compareInventories({ ...empty, gaps: (await listFoldersToCount(upgrade, 'before')).gaps }, empty, order)
}

async function takeInventory(
  init: RehearsalContext,
  moment: 'before' | 'after',
  observed?: ServerInventory
): Promise<DataInventory> {
  const { launcher, signal, plan } = init
  init.onProgress({ stage: 'counting the data' })
  const { parts, gaps } = await listFoldersToCount(toCountedUpgrade(init), moment)
  const files = await takeFileInventory({ launcher, signal, version: plan.object.version }, parts)
  return {
    databases: [...files.databases, ...(observed?.databases ?? [])],
    folders: files.folders,
    gaps: [...gaps, ...files.gaps, ...(observed?.gaps ?? [])]
  }
}

/** Waits until the program's `settled` check passes. Returns false if the program exits first, or after `limitMs`. */
async function awaitSettled(runner: ProgramRunner, limitMs: number, signal: AbortSignal): Promise<boolean> {
  if (runner.started?.job.program.settled === undefined) return delay(settleDelayMs, true, { signal })
  const endMs = performance.now() + limitMs
  while ((await runSettledCheck(runner)) !== undefined) {
    if (runner.running === undefined || performance.now() > endMs) return false
    await delay(settledEveryMs, undefined, { signal })
  }
  return true
}

function toCountedUpgrade(init: RehearsalContext): UpgradeCountContext {
  const { stateDirectory, overlays, serving, plan } = init
  const { volumes, folderOf, program: next } = createVersionJob(init, plan.object)
  return { stateDirectory, overlays, volumes, folderOf, next, old: createVersionJob(init, serving.plan.object).program }
}
