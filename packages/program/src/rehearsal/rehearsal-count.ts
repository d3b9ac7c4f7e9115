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
  createUntestedFinding,
  formatDuration,
  InstarError,
  isDeclaredLoss,
  isOpenFailure,
  limitFindings,
  listDeclaredRows,
  listProgramProcesses,
  listUndeclaredLosses,
  type DataCount,
  type DataCountRequest,
  type DataInventory,
  type Finding,
  type InventoryGap
} from '@instar/formats'
import { isUpgradeAtFault } from '@instar/driver'
import { findAbandonedFiles } from '../count/abandoned-files.js'
import { listChangedData, lowerToControl } from '../count/control-baseline.js'
import {
  findAbandonedDatabases,
  hasData,
  listFoldersToCount,
  type UpgradeCountContext
} from '../count/counted-parts.js'
import { takeFileInventory } from '../count/file-inventory.js'
import {
  excuseBrokenServers,
  listGapsForCrashedServers,
  takeServerInventory,
  type ServerInventory
} from '../count/server-inventory.js'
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
import { measureCopiedDataBytes } from './rehearsal-files.js'

/** What the peer has seen of the new release on the copy, while that release was running. */
export interface NewReleaseObservation {
  readonly servers: ServerInventory
  /** How long each run of the release has lasted. The first run includes the migration. */
  readonly runsMs: readonly number[]
  /** The findings on what this observation has left out. */
  readonly notes: readonly Finding[]
  /** Set if the release has finished its first start, but has not become ready at its second one. */
  readonly restartFailure?: InstarError
}

/** How long the old release may take to pass its `settled` check on the copy. It has just passed that check on the real data. */
const oldSettleMs = 10_000
/** If the old release does not pass that check on the copy, the isolation may be the cause. The new release then gets only this long. */
const doubtfulSettleMs = 60_000
/** Background work makes progress if the size of the data changes by this much. */
const progressBytes = 1024 * 1024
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
/** The most times that the control is repeated while the old release is still deleting from the data in question. */
const extraControlsMax = 2
const unfinishedStart = createUntestedFinding(
  'count',
  'inapplicable',
  'later changes in the first start',
  'a service has no health check'
)
const failedRestart = createUntestedFinding(
  'count',
  'inapplicable',
  'the second start',
  'the new release does not start a second time on the copy'
)
const crashRemedy = "Read the new release's output with `instar why`."

/** Whether the rehearsal should count rows and files. It should if counting is enabled, and the copy holds data that a release could lose. */
export async function shouldCountData(init: RehearsalContext): Promise<boolean> {
  if (init.counts === undefined) return false
  const { parts } = await listFoldersToCount(toCountedUpgrade(init), 'before')
  const results = await Promise.all(parts.map(each => hasData(each).catch(() => true)))
  return init.databaseCopies.length > 0 || results.includes(true)
}

/** Waits until the old release has finished its startup work, and then counts the rows in its database servers. */
export async function countOldReleaseRows(init: RehearsalContext, runner: ProgramRunner): Promise<ServerInventory> {
  init.onProgress({ stage: 'counting the data' })
  const isSettled = await awaitSettled(init, runner, oldSettleMs)
  const servers = await countAtServers(init, runner)
  return { ...servers, gaps: excuseBrokenServers(servers.gaps), ...(!isSettled && { isUnsettled: true }) }
}

/**
 * Waits until the new release has finished its migrations, starts it a second time, and then counts the rows in its database servers. Some
 * releases lose their data only at a restart.
 *
 * @param first the first run: its state, the time at which its migration began, and the function that stops it
 * @param old what the old release has shown on the copy
 */
export async function observeNewRelease(
  init: RehearsalContext,
  runner: ProgramRunner,
  first: { readonly space: string; readonly begunMs: number; readonly stop: () => Promise<void> },
  old: ServerInventory | undefined
): Promise<NewReleaseObservation> {
  const [{ signal, overlays, plan, serving }, processes] = [init, runner.started?.processes]
  init.onProgress({ stage: 'counting the data' })
  const late = AbortSignal.timeout(overlays === undefined ? plan.limits.transformMs : firstStartWaitMs)
  const readyMs = performance.now()
  // Ignore a crash of the new release here. Crashes are evaluated later, in the trial that follows the real switch.
  await processes?.awaitMigrations(AbortSignal.any([signal, late])).catch(() => signal.throwIfAborted())
  const waitedMs = performance.now() - readyMs
  const settleMs = old?.isUnsettled ? doubtfulSettleMs : plan.limits.transformMs
  // An unfinished migration can look like a loss, so the data of an unsettled release is not counted.
  const reportUnsettled = (): NewReleaseObservation => {
    const gap = describeUnsettledRelease(runner, old, settleMs)
    return { servers: { databases: [], gaps: [gap] }, runsMs: [], notes: [] }
  }
  if (!(await awaitSettled(init, runner, settleMs))) return reportUnsettled()
  const isEarly = late.aborted && processes?.state.processes.some(isInFirstStart) === true
  const [runsMs, notes] = [[performance.now() - first.begunMs], isEarly ? [unfinishedStart] : []]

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
      notes: [...notes, failedRestart],
      ...(!isEarly && { restartFailure: thrown })
    }
  }
  // A service without a health check may be busy at each start, so it gets as much time as at its first one.
  await delay(waitedMs, undefined, { signal })
  if (!(await awaitSettled(init, runner, settleMs))) return reportUnsettled()
  runsMs.push(performance.now() - restartMs)
  return { servers: await countAtServers(init, runner, openFiles), runsMs, notes }
}

function describeUnsettledRelease(
  runner: ProgramRunner,
  old: ServerInventory | undefined,
  limitMs: number
): InventoryGap {
  if (old?.isUnsettled)
    return { name: '', kind: 'inapplicable', cause: 'neither release passes its `settled` check on the copy' }
  if (runner.running === undefined)
    return {
      name: '',
      kind: 'undecided',
      cause: 'the new release has crashed before it passed its `settled` check',
      remedy: crashRemedy
    }
  const cause = `the new release has neither passed its \`settled\` check nor made progress for ${formatDuration(limitMs)}`
  return {
    name: '',
    kind: 'undecided',
    cause,
    remedy: 'If its background work needs more time, raise `timing.transformMs`.'
  }
}

async function countAtServers(
  { signal, counts }: RehearsalContext,
  runner: ProgramRunner,
  openedEarlier: readonly string[] = []
): Promise<ServerInventory> {
  const observed = await takeServerInventory(runner, listDeclaredRows(counts?.declared ?? []), signal)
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
  const counted = await takeInventory(init, 'before', old)
  return async (observation: NewReleaseObservation): Promise<() => Promise<DataCount>> => {
    const [next, cause] = [observation.servers, 'the running release has not run on the copy']
    const excused: InventoryGap[] =
      old === undefined
        ? [...next.databases, ...next.gaps.filter(each => each.name !== '')].map(({ name }) => ({
            name,
            kind: 'inapplicable',
            cause
          }))
        : excuseBrokenServers(listGapsForCrashedServers(old, next))
    const crashed = old === undefined ? [] : listGapsForCrashedServers(next, old)
    const before = { ...counted, gaps: [...counted.gaps, ...excused] }
    const after = await takeInventory(init, 'after', { ...next, gaps: [...next.gaps, ...crashed] })
    return () => evaluateCounts(init, order, { before, after, old }, observation)
  }
}

interface Counts {
  readonly before: DataInventory
  readonly after: DataInventory
  /** The part of `before` that comes from database servers. */
  readonly old: ServerInventory | undefined
}

/** Compares the two counts, and runs the control if the new release looks bad. @throws InstarError if only the new release cannot restart */
async function evaluateCounts(
  init: RehearsalContext,
  order: DataCountRequest,
  counts: Counts,
  observation: NewReleaseObservation
): Promise<DataCount> {
  const { before, after } = counts
  // Search before the control, because the control undoes a migration step that has moved such a database.
  const abandoned = await findAbandonedDatabases(toCountedUpgrade(init))
  const count = compareInventories(before, after, order)
  const isSuspect = observation.restartFailure !== undefined || hasUnconfirmedDataLoss(count, order)
  const { findings: losses } =
    (isSuspect ? await compareWithControl(init, order, counts, observation) : undefined) ?? count
  const { findings: replaced, unused } = findUnusedDatabases(before, after)
  const used = { ...before, databases: before.databases.filter(each => !unused.includes(each.name)) }
  const { counted } = unused.length === 0 ? count : compareInventories(used, after, order)
  const others = [
    ...observation.notes,
    ...abandoned,
    ...replaced,
    ...findAbandonedFiles(before, after),
    ...describeUnusedDatabases(unused)
  ]
  return { counted, findings: limitFindings([...others, ...losses], order.declared) }
}

/**
 * Runs the control, and compares the new release's data with the data that the old release keeps. Returns undefined if the old release does
 * not start on the copy each time. @throws InstarError if only the new release cannot restart
 */
async function compareWithControl(
  init: RehearsalContext,
  order: DataCountRequest,
  { before, after, old }: Counts,
  { runsMs, restartFailure }: NewReleaseObservation
): Promise<DataCount | undefined> {
  if (!mayRunOldReleaseOnCopy(init)) return undefined
  init.log.info('running the old release on the copy, as a control for the count')
  await resetCopyToOldRelease(init)
  let [earlier, count]: [DataInventory, DataCount | undefined] = [before, undefined]
  for (let round = 0; round <= extraControlsMax; round++) {
    const control = await ignoreReleaseFailure(init, runControl(init, runsMs, old))
    if (control === undefined) break
    if (restartFailure !== undefined) {
      const { code, message, detail } = restartFailure
      throw new InstarError(code, `The new release starts once, but not a second time. ${message}`, { detail })
    }
    count = compareInventories(lowerToControl(before, control), after, order)
    // Both releases may work off a queue, and the new one may be a little faster. The old one then needs more time to catch up.
    const changed = listChangedData(earlier, control)
    const isInFlux = ({ subject }: Finding): boolean =>
      isDeclaredLoss(changed, subject) || changed.some(name => isDeclaredLoss([subject], name))
    if (!listUndeclaredLosses(count, order).filter(isOpenFailure).some(isInFlux)) break
    earlier = control
  }
  return count
}

/** Runs the old release once for each of these durations, and counts the data that it keeps. */
async function runControl(
  init: RehearsalContext,
  runsMs: readonly number[],
  old: ServerInventory | undefined
): Promise<DataInventory> {
  let servers: ServerInventory = { databases: [], gaps: [] }
  for (const [i, runMs] of runsMs.entries())
    await withOldReleaseOnCopy(init, async runner => {
      await delay(runMs, undefined, { signal: init.signal })
      await awaitSettled(init, runner, oldSettleMs)
      if (i === runsMs.length - 1) servers = await countAtServers(init, runner)
    })
  // A server that the control has not seen excuses no loss.
  const unseen = (old?.databases ?? [])
    .filter(({ name }) => !servers.databases.some(each => each.name === name))
    .map(({ name }): InventoryGap => ({ name, kind: 'undecided', cause: 'the control has not counted it' }))
  return takeInventory(init, 'before', { ...servers, gaps: [...servers.gaps, ...unseen] })
}

/**
 * Returns the count of a rehearsal that has counted no rows and files, because no program has run or there is no data. Abandoned databases
 * are still reported, because finding them needs no running program.
 */
export async function reportUncountedData(init: RehearsalContext, isSkipped: boolean): Promise<DataCount | undefined> {
  if (init.counts === undefined) return undefined
  const upgrade = toCountedUpgrade(init)
  const gaps = isSkipped ? [] : (await listFoldersToCount(upgrade, 'before')).gaps
  const uncounted = gaps.map(({ name, cause }) => createUntestedFinding('count', 'inapplicable', name, cause))
  const findings = limitFindings([...(await findAbandonedDatabases(upgrade)), ...uncounted], init.counts.declared)
  return isSkipped && findings.length === 0 ? undefined : { counted: {}, findings }
}

/** Whether a rehearsal's data count shows a loss that the authors have not declared, and that a second run of the migration might not reproduce. */
export function hasUnconfirmedDataLoss(count: DataCount | undefined, order: DataCountRequest | undefined): boolean {
  return listUndeclaredLosses(count, order).some(each => isOpenFailure(each) && each.check !== 'database')
}

/**
 * Whether a rehearsal has stopped the new release during its first start, and has then found an undeclared loss or a failed second start.
 * An interrupted migration can cause both.
 */
export function mayHaveInterruptedMigration(
  count: DataCount | undefined,
  order: DataCountRequest | undefined
): boolean {
  const has = (note: Finding): boolean =>
    count?.findings.some(each => each.check === note.check && each.subject === note.subject) === true
  return has(unfinishedStart) && (has(failedRestart) || hasUnconfirmedDataLoss(count, order))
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

/** Waits until the program's `settled` check passes. Returns false if the program exits first, or makes no progress for `limitMs`. */
async function awaitSettled({ signal }: RehearsalContext, runner: ProgramRunner, limitMs: number): Promise<boolean> {
  if (runner.started?.job.program.settled === undefined) return delay(settleDelayMs, true, { signal })
  let last: { readonly atMs: number; readonly bytes: number } | undefined
  while ((await runSettledCheck(runner)) !== undefined) {
    if (runner.running === undefined) return false
    if (last === undefined || performance.now() > last.atMs + limitMs) {
      const bytes = await measureCopiedDataBytes(runner.environment)
      if (last !== undefined && Math.abs(bytes - last.bytes) < progressBytes) return false
      last = { atMs: performance.now(), bytes }
    }
    await delay(settledEveryMs, undefined, { signal })
  }
  return true
}

function toCountedUpgrade(init: RehearsalContext): UpgradeCountContext {
  const { stateDirectory, overlays, serving, plan } = init
  const { volumes, folderOf, program: next } = createVersionJob(init, plan.object)
  return { stateDirectory, overlays, volumes, folderOf, next, old: createVersionJob(init, serving.plan.object).program }
}
