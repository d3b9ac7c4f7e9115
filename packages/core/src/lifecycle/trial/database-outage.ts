// While a database of a program is down, the program's trial tests nothing. So the peer checks the databases regularly, and stops the
// serving clock while one does not respond.
//
// An outage also makes a good program fail its trial, and the rollback would undo acknowledged writes. So before a trial fails, the peer
// checks the program's databases again (§15):
//
//     asking → stopping → waiting → the trial starts again
//
// If the databases respond in the step `asking` or `stopping`, there is no outage, and the trial fails. The check in `stopping` runs with
// the program stopped, to detect a program that overloads its own database. A trial restarts only once for an outage, because a bad release
// can also crash its database repeatedly.

import { classAtVersion, findClassUpgrade, serviceTraitsOf } from '@instar/formats'
import { servingMs } from '../../hosting/serving-clock.js'
import { resetCrashCounts } from '../../hosting/supervise.js'
import type { DatabaseCheckOutcome } from '../../state/input.js'
import { resolveTrialHealthPolicy } from '../../state/policy.js'
import { isCheckWaivedByOperator } from '../../state/state.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import { computeStablePeriodMs } from './trial-clock.js'
import { appendTrialEntry } from './trial-journal.js'
import { endFailedTrial, restartTrialChecks } from './trial.js'

const databasePollMs = 1000
/** A check closes its connection before the login. MariaDB blocks a host after 100 such connections in a row, so a trial makes only a few. */
const checksPerTrial = 20

/** Checks the databases of a program on trial regularly, for as long as its commit waits for time to pass. */
export function maybeCheckDatabases(context: StepContext): void {
  const { state, now } = context
  const { log, lineage, running, host } = state
  const progress = state.versions.get(running)
  const trial = progress?.trial
  if (progress === undefined || trial === undefined || lineage === undefined) return
  const upgrade = findClassUpgrade(log, lineage, running)
  const check = trial.databaseCheck
  if (!serviceTraitsOf(upgrade).hasDatabases || check.effect !== undefined) return
  const { off, idleCommitMs } = resolveTrialHealthPolicy(state, running)
  if (off || isCheckWaivedByOperator(progress, 'health') || host.status !== 'up' || trial.outage !== undefined) return
  const stableMs = computeStablePeriodMs(state, progress)
  const endMs = Math.max(progress.stableSinceMs + stableMs, trial.begunMs + idleCommitMs)
  if (check.silent === undefined && servingMs(state, now) >= endMs) return
  const everyMs = check.silent === undefined ? Math.max(stableMs, idleCommitMs) / checksPerTrial : 0
  const dueMonoMs = check.lastMonoMs + Math.max(databasePollMs, everyMs)
  if (now.monoMs < dueMonoMs) return wakeAtMonotonicTime(context, dueMonoMs)
  check.effect = allocateEffectId(context)
  const { volumes } = upgrade?.program ?? {}
  context.effects.push({ effect: 'checkDatabases', id: check.effect, volumes, stopsProgram: false })
}

/** Checks the databases of a program whose trial is about to fail, or polls a database that is down. */
export function advanceDatabaseOutageCheck(context: StepContext): void {
  const { state, now } = context
  const { log, lineage, running, host } = state
  const outage = state.versions.get(running)?.trial?.outage
  // The peer cannot stop a program during a switch.
  if (outage === undefined || outage.effect !== undefined || lineage === undefined || host.switching !== undefined)
    return
  if (now.monoMs < outage.nextMonoMs) return wakeAtMonotonicTime(context, outage.nextMonoMs)
  outage.effect = allocateEffectId(context)
  const { volumes } = classAtVersion(log, lineage, running).upgrade.program ?? {}
  context.effects.push({
    effect: 'checkDatabases',
    id: outage.effect,
    volumes,
    stopsProgram: outage.step === 'stopping'
  })
}

/** Handles the result of the effect `checkDatabases`, which tests whether the program's databases respond. */
export function handleDatabaseCheckResult(context: StepContext, id: number, outcome: DatabaseCheckOutcome): void {
  const { state, now } = context
  const progress = state.versions.get(state.running)
  const trial = progress?.trial
  const outage = trial?.outage
  if (progress?.phase !== 'trial' || trial === undefined) return
  if (trial.databaseCheck.effect === id) {
    const silent = outcome.ok ? undefined : outcome.silent
    Object.assign(trial.databaseCheck, { effect: undefined, silent, lastMonoMs: now.monoMs })
  }
  if (outage?.effect !== id) return
  outage.effect = undefined
  if (!outcome.ok) {
    // The outage is confirmed. Clear the trial's failures now, so that they do not count against the version even if the peer restarts
    // during the outage.
    if (outage.step === 'stopping') restartTrialChecks(context, progress)
    outage.step = outage.step === 'asking' ? 'stopping' : 'waiting'
    if (outage.step === 'waiting')
      Object.assign(outage, { silent: outcome.silent, nextMonoMs: now.monoMs + databasePollMs })
    return
  }
  trial.outage = trial.databaseCheck.silent = undefined
  if (outage.step !== 'waiting') return endFailedTrial(context, progress, outage.cause, outage.isUnstarted)
  restartTrialChecks(context, progress)
  trial.probes.answered = 0
  trial.hadOutage = true
  appendTrialEntry(context, progress.version, { hadOutage: true })
  resetCrashCounts(context)
  // Give the program its full start timeout again, as after a start of the peer.
  state.host.startingMonoMs = now.monoMs
}
