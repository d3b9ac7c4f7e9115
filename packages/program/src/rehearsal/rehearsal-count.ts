// Counts the data on a rehearsal's copy, before and after the migration (docs/concepts/health.md#the-count). Each count has two phases.
// Database servers are queried while the release still runs. The files are counted after it has stopped.
//
// 1. The old release runs on the copy, and the data is counted.
// 2. The new release migrates the copy, runs, and stops. It then starts a second time, and the data is counted again.
// 3. If data is missing, or the second start has failed, the *control* follows: the old release runs twice on the data of step 1, for as
//    long as the new one has run. The new release is blamed only for what the old release does better.

import { setTimeout as delay } from 'node:timers/promises'
import {
  compareInventories,
  formatDuration,
  InstarError,
  isDeclaredLoss,
  listDeclaredRows,
  listProgramProcesses,
  listUndeclaredLosses,
  type DataCount,
  type DataCountRequest,
  type DataInventory
} from '@instar/formats'
import { isUpgradeAtFault } from '@instar/driver'
import { findAbandonedFiles } from '../count/abandoned-files.js'
import { lowerToControl } from '../count/control-baseline.js'
import {
  findAbandonedDatabases,
  isLargeEnoughToDetectLoss,
  listFoldersToCount,
  type UpgradeCountContext
} from '../count/counted-parts.js'
import { takeFileInventory } from '../count/file-inventory.js'
import { listGapsForCrashedServers, takeServerInventory, type ServerInventory } from '../count/server-inventory.js'
import { describeUnusedDatabases, findUnusedDatabases, listOpenFiles } from '../count/unused-databases.js'
import type { ProgramRunner } from '../processes/program-runner.js'
import { isInFirstStart } from '../supervisor/queries.js'
import { createVersionJob, runSettledCheck } from '../switch/switch-steps.js'
import {
  ignoreReleaseFailure,
  mayRunOldReleaseOnCopy,
  resetCopyToOldRelease,
  withOldReleaseOnCopy,
  type RehearsalContext
} from './rehearsal-copy.js'

/** What the peer has seen of the new release on the copy, while that release was running. */
export interface NewReleaseObservation {
  readonly servers: ServerInventory
  /** How long each run of the release has lasted. The first run includes the migration. */
  readonly runsMs: readonly number[]
  /** The limits of this observation, as clauses for the count's `gaps`. */
  readonly notes: readonly string[]
  /** Set if the release has finished its first start, but has not become ready at its second one. */
  readonly restartFailure?: InstarError
}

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
const crashGap = 'the new release was not started a second time, because it has crashed on the copy'
const restartGap = 'the new release does not start a second time on the copy'
const serverCountMsMax = 60_000
const abandonedDatabasesMax = 100
const unsettledCause = `the new release did not pass its \`settled\` check within ${formatDuration(settleMsMax.next)}`
/** The data of a release that has not passed its `settled` check is not counted, because an unfinished migration can look like data loss. */
const unsettled = { servers: { databases: [], gaps: [{ name: '', cause: unsettledCause }] }, runsMs: [], notes: [] }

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
 * Waits until the new release has finished its migrations, starts it a second time, and then counts the rows in its database servers. Some
 * releases lose their data only at a restart.
 *
 * @param first the first run: its state, the time at which its migration began, and the function that stops it
 */
export async function observeNewRelease(
  init: RehearsalContext,
  runner: ProgramRunner,
  first: { readonly space: string; readonly begunMs: number; readonly stop: () => Promise<void> }
): Promise<NewReleaseObservation> {
  const [{ signal, overlays, plan, serving }, processes] = [init, runner.started?.processes]
  init.onProgress({ stage: 'counting the data' })
  const late = AbortSignal.timeout(overlays === undefined ? plan.limits.transformMs : firstStartWaitMs)
  const readyMs = performance.now()
  // Ignore a crash of the new release here. Crashes are evaluated later, in the trial that follows the real switch.
  await processes?.awaitMigrations(AbortSignal.any([signal, late])).catch(() => signal.throwIfAborted())
  const waitedMs = performance.now() - readyMs
  if (!(await awaitSettled(runner, settleMsMax.next, signal))) return unsettled
  const isEarly = late.aborted && processes?.state.processes.some(isInFirstStart) === true
  const [runsMs, notes] = [[performance.now() - first.begunMs], isEarly ? [earlyGap] : []]
  if (runner.running === undefined)
    return { servers: await countAtServers(init, runner), runsMs, notes: [...notes, crashGap] }

  // The replay reaches only the first run, and may have made the release open its database.
  const openFiles = await listOpenFiles(runner)
  await first.stop()
  const restartMs = performance.now()
  try {
    const job = createVersionJob({ ...init, runner }, plan.object)
    await runner.start({ ...job, previousVersion: serving.meta.current }, first.space)
  } catch (thrown) {
    if (!(thrown instanceof InstarError) || !isUpgradeAtFault(thrown, signal)) throw thrown
    const crashed = listProgramProcesses(createVersionJob(init, plan.object).program).map(each => each.name)
    const servers = { ...(await countAtServers(init, runner, openFiles)), crashed }
    // After an unfinished first start, the stop may have interrupted a migration. A real peer never does that (R25).
    return {
      servers,
      runsMs: [...runsMs, 0],
      notes: [...notes, restartGap],
      ...(!isEarly && { restartFailure: thrown })
    }
  }
  // A service without a health check may be busy at each start, so it gets as much time as at its first one.
  await delay(waitedMs, undefined, { signal })
  if (!(await awaitSettled(runner, settleMsMax.next, signal))) return unsettled
  runsMs.push(performance.now() - restartMs)
  return { servers: await countAtServers(init, runner, openFiles), runsMs, notes }
}

async function countAtServers(
  { signal, counts }: RehearsalContext,
  runner: ProgramRunner,
  openedEarlier: readonly string[] = []
): Promise<ServerInventory> {
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), serverCountMsMax)
  const observed = await takeServerInventory(
    runner,
    listDeclaredRows(counts?.declared ?? []),
    AbortSignal.any([signal, late.signal])
  )
  clearTimeout(timer)
  signal.throwIfAborted()
  return { ...observed, openFiles: [...openedEarlier, ...(await listOpenFiles(runner))] }
}

/**
 * Counts the files before the migration, and returns a function that counts them again after the migration. No program may run during
 * either count. That function returns the last step, which evaluates both counts and may replace the copy.
 *
 * @param old the row counts from the old release's database servers. Absent if the old release has not run on this copy
 */
export async function beginDataCount(
  init: RehearsalContext,
  order: DataCountRequest,
  old: ServerInventory | undefined
) {
  const before = await takeInventory(init, 'before', old)
  return async (observation: NewReleaseObservation): Promise<() => Promise<DataCount>> => {
    const [next, cause] = [observation.servers, 'the running release has not run on the copy']
    const unmatched =
      old === undefined
        ? next.databases.map(({ name }) => ({ name, cause }))
        : [...listGapsForCrashedServers(old, next), ...listGapsForCrashedServers(next, old)]
    const after = await takeInventory(init, 'after', { ...next, gaps: [...next.gaps, ...unmatched] })
    return () => evaluateCounts(init, order, { before, after }, observation)
  }
}

/** Compares the two counts, and runs the control if the new release looks bad. @throws InstarError if only the new release cannot restart */
async function evaluateCounts(
  init: RehearsalContext,
  order: DataCountRequest,
  { before, after }: Readonly<Record<'before' | 'after', DataInventory>>,
  { runsMs, notes, restartFailure }: NewReleaseObservation
): Promise<DataCount> {
  // Search before the control, because the control undoes a migration step that has moved such a database.
  const abandoned = await listAbandonedDatabases(init, order)
  const count = compareInventories(before, after, order)
  const isSuspect = restartFailure !== undefined || hasUnconfirmedDataLoss(count, order)
  const control = isSuspect ? await runControl(init, runsMs) : undefined
  if (control !== undefined && restartFailure !== undefined) {
    const { code, message, detail } = restartFailure
    throw new InstarError(code, `The new release starts once, but not a second time. ${message}`, { detail })
  }
  const { findings: losses } =
    control === undefined ? count : compareInventories(lowerToControl(before, control), after, order)
  const { findings: replaced, unused } = findUnusedDatabases(before, after)
  const used = { ...before, databases: before.databases.filter(each => !unused.includes(each.name)) }
  const { counted } = unused.length === 0 ? count : compareInventories(used, after, order)
  const gaps = [...count.gaps, ...describeUnusedDatabases(unused), ...notes]
  const findings = [...replaced, ...findAbandonedFiles(before, after), ...losses]
  return addAbandonedDatabases({ counted, gaps, findings }, abandoned)
}

/**
 * Runs the old release on the data from before the migration, once for each of these durations, and counts the data that it keeps. Returns
 * undefined if the old release does not start on the copy each time.
 */
async function runControl(init: RehearsalContext, runsMs: readonly number[]): Promise<DataInventory | undefined> {
  if (!mayRunOldReleaseOnCopy(init)) return undefined
  init.log.info('running the old release on the copy, as a control for the count')
  await resetCopyToOldRelease(init)
  const run = async (): Promise<DataInventory> => {
    let servers: ServerInventory | undefined
    for (const [i, runMs] of runsMs.entries())
      await withOldReleaseOnCopy(init, async runner => {
        await delay(runMs, undefined, { signal: init.signal })
        await awaitSettled(runner, settleMsMax.old, init.signal)
        if (i === runsMs.length - 1) servers = await countAtServers(init, runner)
      })
    return takeInventory(init, 'before', servers)
  }
  return ignoreReleaseFailure(init, run())
}

/**
 * Returns the count of a rehearsal that has counted no rows and files, because it was skipped or the data is too small. Abandoned databases
 * are still reported, because finding them needs no running program.
 */
export async function reportUncountedData(init: RehearsalContext, isSkipped: boolean): Promise<DataCount | undefined> {
  if (init.counts === undefined) return undefined
  const abandoned = await listAbandonedDatabases(init, init.counts)
  if (isSkipped) return abandoned.findings.length === 0 ? undefined : { counted: {}, ...abandoned }
  return addAbandonedDatabases(await listOnlyGaps(toCountedUpgrade(init), init.counts), abandoned)
}

/** Lists the databases in the old image's file system that a new image or a new mount hides. */
async function listAbandonedDatabases(init: RehearsalContext, { declared }: DataCountRequest) {
  const { findings: all, gaps } = await findAbandonedDatabases(toCountedUpgrade(init))
  // List the losses that the authors have not declared first. If the list is too long, the declared losses are then the ones that are cut off.
  const findings = [false, true]
    .flatMap(side => all.filter(each => isDeclaredLoss(declared, each.subject) === side))
    .slice(0, abandonedDatabasesMax)
  return { findings, gaps }
}

function addAbandonedDatabases(count: DataCount, { gaps, findings }: Omit<DataCount, 'counted'>): DataCount {
  return { ...count, gaps: [...new Set([...gaps, ...count.gaps])], findings: [...findings, ...count.findings] }
}

/** Whether a rehearsal's data count shows a loss that the authors have not declared, and that a second run of the migration might not reproduce. */
export function hasUnconfirmedDataLoss(count: DataCount | undefined, order: DataCountRequest | undefined): boolean {
  return listUndeclaredLosses(count, order).some(each => each.check !== 'database')
}

/**
 * Whether a rehearsal has stopped the new release during its first start, and has then found an undeclared loss or a failed second start.
 * An interrupted migration can cause both.
 */
export function mayHaveInterruptedMigration(
  count: DataCount | undefined,
  order: DataCountRequest | undefined
): boolean {
  return (
    count?.gaps.includes(earlyGap) === true && (count.gaps.includes(restartGap) || hasUnconfirmedDataLoss(count, order))
  )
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
  const declared = listDeclaredRows(init.counts?.declared ?? [])
  const files = await takeFileInventory({ launcher, signal, version: plan.object.version }, parts, declared)
  return {
    ...files,
    openFiles: observed?.openFiles ?? [],
    databases: [...files.databases, ...(observed?.databases ?? [])],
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
