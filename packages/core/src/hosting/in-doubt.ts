import { evidenceOf } from '../health/doubt.js'
import { caughtBy } from '../health/replay.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { upgradeAt } from '../version-log/version-log.js'
import { inSentence, reasonCodeOf, type Words } from '../reason.js'
import { isWaived } from '../state/approval.js'

/** Returns the evidence if a version's rehearsal or trial is in doubt, so that the peer waits for its operator. A failure comes first. */
export function doubtOf(progress: VersionProgress): Words | undefined {
  const { phase, trial, rehearsal } = progress
  if (phase === 'introduced' || phase === 'waiting') return caughtBy(rehearsal.passed?.replay) ?? rehearsal.doubt
  return phase === 'trial' && trial?.failure === undefined && !isWaived(progress, 'health')
    ? trial?.doubt && evidenceOf(trial.doubt)
    : undefined
}

/** Whether the replay has caught a version. For other peers, that counts as a trial in doubt. */
export function isCaught(progress: VersionProgress): boolean {
  return reasonCodeOf(doubtOf(progress)) === 'replay'
}

/** Completes the sentence "The version is …" with the evidence and the operator's choices. Undefined if it is not in doubt. */
export function doubtWords({ log, lineage }: Readonly<PeerState>, progress: VersionProgress): Words | undefined {
  const { version, phase } = progress
  const evidence = doubtOf(progress)
  if (evidence === undefined) return undefined
  const approve = `\`instar peer approve ${version}\``
  if (isCaught(progress))
    return inSentence(
      evidence,
      clause =>
        `in doubt: ${clause}; a repair replaces it, ${approve} accepts it at one peer, \`instar resume ${version}\` at all peers`
    )
  if (phase !== 'trial')
    return inSentence(
      evidence,
      clause =>
        `in doubt: ${clause}; remove the cause and run \`instar peer rehearse\`, or run ${approve} if only the isolation is the cause`
    )
  const hasRollback = lineage !== undefined && upgradeAt(log, lineage, version)?.back !== 'none'
  const back = hasRollback ? `, \`instar halt --local ${version}\` rolls it back` : ''
  return inSentence(evidence, clause => `in doubt: ${clause}; ${approve} keeps it${back}, a repair replaces it`)
}
