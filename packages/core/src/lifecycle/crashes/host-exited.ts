import { backoffMs } from '../../config.js'
import { endpointsOf, listensAt, processesOf } from '../../descriptor/program.js'
import type { HostPlan } from '../../host-plan/host-plan.js'
import type { Reason } from '../../reason.js'
import type { HostExited } from '../../state/input.js'
import { simulationCrashed } from '../../hosting/probation.js'
import { pastCrashed } from './simulation-failed.js'
import { countHostCrash } from '../../hosting/supervise.js'
import { recordObjectCrash } from '../../health/crashes.js'
import { crashedOnTrial, restartStablePeriod } from '../trial/trial.js'
import type { Turn } from '../../state/turn.js'

/** Handles an unexpected exit of the running host: plans the restart, and counts a crash against the code that has caused it. */
export function hostExited(turn: Turn, fact: HostExited): void {
  const { state, now } = turn
  const { host } = state
  const { plan, cause, suspect, crash, by } = fact
  if (host.plan?.plan !== plan || host.switching !== undefined) return
  if (host.status === 'down' && cause.process !== undefined) {
    // One fault can end several processes of a program, so this is no further crash. But it must not wait for the pause of another.
    host.retryMonoMs = Math.min(host.retryMonoMs, now.monoMs + state.config.timing.retryMinMs)
    return
  }
  host.status = 'down'
  host.isSpent = false
  host.lastError = cause
  host.crashes++
  // The host has run for a long time since the last crash, so earlier crashes no longer count.
  if (now.monoMs - host.upMonoMs > state.config.timing.retryMaxMs) {
    host.failures = 0
    host.loopCrashes = 0
  }
  host.failures++
  // If one method or call has crashed the host, the next host can probably serve the others. So it starts after a short pause at most.
  const isKnown = (suspect !== undefined || by !== undefined) && !isBackground(host.plan, cause)
  const pauses = isKnown ? Math.min(host.failures - 1, 1) : host.failures - 1
  host.retryMonoMs = now.monoMs + (pauses === 0 ? 0 : backoffMs(state.config.timing, pauses))

  if (crash !== true && suspect === undefined) {
    countHostCrash(turn, cause)
    return restartStablePeriod(turn)
  }
  // If the host cannot name the code that crashed, blame the newest code.
  const object = host.plan.object.revision
  const blamed = suspect ?? host.plan.future.at(-1)?.revision ?? object
  if (blamed < object) return pastCrashed(turn, blamed, fact)
  if (blamed > object) {
    simulationCrashed(turn, blamed, fact, by !== undefined && by.revision < blamed)
    const progress = state.versions.get(blamed)
    if (progress?.phase === 'introduceFailed') progress.isSuspected = suspect === undefined
    return
  }
  recordObjectCrash(turn.state.host, turn.now.monoMs, cause)
  if (by === undefined) countHostCrash(turn, cause)
  crashedOnTrial(turn, cause, by, fact.isFirstStart)
}

/** Whether one of several processes has ended, and no callers wait for it. */
function isBackground({ object: { program } }: HostPlan, cause: Reason): boolean {
  const process = program && processesOf(program).find(each => each.name === cause.process)
  return program !== undefined && process !== undefined && !endpointsOf(program).some(each => listensAt(process, each))
}
