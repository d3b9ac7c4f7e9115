// A program can be switched in two ways: stop the old release and then start the new one, or let the two overlap. The shared steps are in
// switch-steps.ts.
//
// Only the state record decides which state is current, and the record is written only after the new program is ready. So after a failure
// or a kill at any point, the next switch moves the recorded files back into the data folder, and continues from there (R13).

import { randomBytes } from 'node:crypto'
import { invariant, type StateMeta } from '@instar/formats'
import {
  addFailedVersionToError,
  selectRetainedStateAsRollbackTarget,
  toStateDatabaseError
} from '@instar/simulator-runtime/peer'
import { prepareSandboxes } from '../launch/launch.js'
import { decideOverlap } from './overlap.js'
import type { StateRecord } from './state-record.js'
import {
  applyVersionChanges,
  assertSettledCheckPassed,
  awaitInFlightWork,
  buildUpgradeJobFields,
  copyFilesAheadOfSwitch,
  createVersionJob,
  discardPreparedSnapshots,
  finishProgramSwitch,
  listStepMigrations,
  migrateProgramData,
  openStateRecordForSwitch,
  prepareProgramSwitch,
  runSettledCheck,
  type ProgramSwitchContext,
  type ProgramSwitchInit
} from './switch-steps.js'

/**
 * Replaces the running program, if any, with the program of a plan, and brings the state to that version.
 *
 * If the switch fails before it has begun to queue requests, the old program keeps running. After a later failure, no program runs. In a
 * switch with an overlap, the old program keeps running if the failure comes before the state record is opened.
 * @throws InstarError
 */
export async function switchProgram(init: ProgramSwitchInit): Promise<StateMeta> {
  const { plan, runner, signal } = init
  const job = createVersionJob(init, plan.object)
  let record: StateRecord | undefined
  const switching: ProgramSwitchContext = { ...init, job, onOpen: opened => (record = opened) }
  try {
    await prepareProgramSwitch(switching)
    const { overlaps, whyNoOverlap } = decideOverlap(plan, init.meta && runner.running?.job, job)
    if (whyNoOverlap !== undefined) init.onNoOverlap?.(whyNoOverlap)
    const meta = await (overlaps === true ? startThenStop(switching) : stopThenStart(switching))
    return (await init.release?.(meta)) ?? meta
  } catch (error) {
    await (record === undefined ? runner.stopBeside() : Promise.all([runner.stop(), record.close()]))
    await discardPreparedSnapshots(runner).catch(() => undefined)
    signal.throwIfAborted()
    throw toStateDatabaseError(error, job.stateDirectory)
  } finally {
    await job.launcher.discardPrepared()
  }
}

/**
 * The usual switch: copy files in advance, queue requests, stop the old program, take a snapshot, migrate, start the new program, and write
 * the state record.
 */
async function stopThenStart(init: ProgramSwitchContext): Promise<StateMeta> {
  const { runner, clock, job } = init
  if (runner.running !== undefined) await prepareSandboxes(job)
  await copyFilesAheadOfSwitch(init)
  await awaitInFlightWork(init, 'all')
  clock.markPauseStart()
  const record = await openStateRecordForSwitch(init, () => runner.stop())
  // In an upgrade through several versions, start each intermediate version once too, because many programs convert their files at startup.
  await applyVersionChanges(init, record, async (change, version) => {
    const next = { ...version, ...buildUpgradeJobFields(init, change) }
    const space = change.to.spaces.object
    const migrations = listStepMigrations(init, change.step)
    if (change.made === undefined) {
      // A replicated program, which is a node of a cluster, gets no snapshot.
      await runner.stop()
      if (change.step?.program?.setsOwners) await next.containers?.setOwners(next)
      await runner.migrate(next, space, migrations)
      await runner.start(next, space)
    } else {
      // The previous version may have started just now, and may still be migrating the data. Wait for that migration, because the stop must
      // not interrupt it (R25).
      await runner.started?.processes.awaitMigrations(init.signal)
      await runner.stop()
      await runner.start(next, space, await migrateProgramData(init, change, record.meta, migrations))
    }
  })
  return finishProgramSwitch(init, record)
}

/**
 * Switches with an overlap, in which both releases run for a moment (overlap.ts). The steps are: start the new program, take a snapshot,
 * write the state record, hand over the callers, and stop the old program. Neither release uses the files that the snapshot covers, so the
 * old program can serve until the record is written.
 */
async function startThenStop(init: ProgramSwitchContext): Promise<StateMeta> {
  const { runner, clock, plan } = init
  await copyFilesAheadOfSwitch(init)
  if (!(await startBeside(init))) return stopThenStart(init)
  // The remaining steps are short, so they get a signal that never aborts. If halting the upgrade could interrupt them, the old program
  // would have to restart.
  const rest = { ...init, signal: new AbortController().signal }
  const record = await openStateRecordForSwitch(rest)
  await applyVersionChanges(rest, record, async change => {
    if (change.made !== undefined) await migrateProgramData(rest, change, record.meta, [])
    await runner.prepareStateBeside(change.to.spaces.object)
  })
  const meta = await finishProgramSwitch(init, record)
  // If the switch undoes or replaces a bad release (a rollback or a repair), the outgoing program has only `drainMs` to finish its running requests.
  const { transfersMs = plan.limits.drainMs, mustSettle = false } = plan.patience ?? {}
  await runner.handOver({ limitMs: transfersMs, mustSettle })
  clock.markPauseStart()
  return meta
}

/**
 * Starts the new program while the old one serves. A failure changes neither the state record nor the data folder.
 *
 * @returns false if this is a rollback and the program could not start beside the running one. The caller must then stop the running
 *   program first
 */
async function startBeside(init: ProgramSwitchContext): Promise<boolean> {
  const { plan, runner, meta, clock, signal, job } = init
  invariant(meta !== undefined, 'a program that serves has a record')
  await awaitInFlightWork(init, 'leaving')
  clock.reached('loaded', { startsBeside: true })
  const current = meta.spaces.object
  const before =
    plan.rollBack === 'copy' ? selectRetainedStateAsRollbackTarget(meta, plan.object).before?.spaces.object : current
  // An upgrade uses a temporary name for its state, because the real name is known only once the state record is open.
  const next = (plan.rollBack && before) ?? `beside.${job.version}.${randomBytes(4).toString('hex')}`
  try {
    await runner.startBeside(job, { current, next }, plan.rollBack === undefined && !plan.steps.at(-1)?.isRevert)
  } catch (error) {
    if (plan.rollBack === undefined) throw addFailedVersionToError(job.version, error)
    signal.throwIfAborted()
    // Fall back to stopping the running program before starting the other one. The bad release may hold a resource that the good release
    // needs, such as a lock, memory or all database connections.
    await runner.stopBeside()
    init.onNoOverlap?.(`version ${job.version} could not start while version ${meta.current} was running`)
    return false
  }
  if (plan.patience?.mustSettle === true) assertSettledCheckPassed(await runSettledCheck(runner))
  signal.throwIfAborted()
  return true
}
