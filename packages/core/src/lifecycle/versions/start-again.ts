import type { VersionProgress } from '../state.js'
import { newRehearsal, newWaited, setPhase, type Turn } from '../turn.js'

/** Cancels the rehearsal of a version, and forgets the decision of its schedule. */
export function stopWork(turn: Turn, progress: VersionProgress): void {
  if (progress.phase === 'rehearsing' && progress.effect !== undefined)
    turn.effects.push({ effect: 'cancelRehearsal', id: progress.effect })
  progress.effect = undefined
  progress.schedule = undefined
  progress.waited = newWaited()
}

/** Returns a version to the phase `known`, and forgets the results of earlier attempts. */
export function startAgain(turn: Turn, progress: VersionProgress): void {
  progress.attempt = 0
  progress.retryMonoMs = 0
  progress.cause = undefined
  progress.rehearsal = { ...newRehearsal(), effect: progress.rehearsal.effect }
  progress.retryTrialMonoMs = undefined
  setPhase(turn, progress.version, 'known')
}
