// A database outage makes a good program fail its trial, and the rollback would undo acknowledged writes. So before such a trial fails, the
// peer checks the program's databases (§15):
//
//     asking → stopping → waiting → the trial starts again
//
// If the databases respond in the step `asking` or `stopping`, there is no outage, and the trial fails. The check in `stopping` runs with
// the program stopped, to detect a program that overloads its own database. A trial restarts only once for an outage, because a bad release
// can also crash its database repeatedly.

import { classAtVersion } from '@instar/formats'
import { resetCrashCounts } from '../../hosting/supervise.js'
import type { DatabaseCheckOutcome } from '../../state/input.js'
import { allocateEffectId, wakeAtMonotonicTime, type StepContext } from '../../state/step-context.js'
import { appendTrialEntry } from './trial-journal.js'
import { endFailedTrial, restartTrialChecks } from './trial.js'

const databasePollMs = 1000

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
  if (progress?.phase !== 'trial' || trial === undefined || outage?.effect !== id) return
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
  trial.outage = undefined
  if (outage.step !== 'waiting') return endFailedTrial(context, progress, outage.cause, outage.isUnstarted)
  restartTrialChecks(context, progress)
  trial.probes.answered = 0
  trial.hadOutage = true
  appendTrialEntry(context, progress.version, { hadOutage: true })
  resetCrashCounts(context)
  // Give the program its full start timeout again, as after a start of the peer.
  state.host.startingMonoMs = now.monoMs
}
