import { chainIdPrefix, classAt, type Lineage } from '../../version-log/version-log.js'
import type { OldState } from '../../state/host-state.js'
import { updateRanVersions } from '../../state/history.js'
import { effectivePolicy, holdAll } from '../../state/policy.js'
import type { PeerState } from '../../state/state.js'
import { newProgress, setPhase, type Turn } from '../../state/turn.js'

/** Returns the state backups that the operator's policy keeps: the newest ones that fit into the size limit and are not too old. */
export function retainedStates(state: Readonly<PeerState>, wallMs: number): readonly OldState[] {
  const { keepMs, bytesMax } = effectivePolicy(state).oldStates
  const newestFirst = [...(state.oldStates ?? [])].sort((a, b) => b.generation - a.generation)
  const staying: OldState[] = []
  // The state from before an upgrade stays during the trial, whatever its size.
  const trial = state.versions.get(state.running)
  let bytes = 0
  for (const each of newestFirst) {
    bytes += each.bytes
    const isForTrial = trial?.phase === 'trial' && each === newestFirst[0]
    if (isForTrial || (bytes <= bytesMax && wallMs - each.sinceMs < keepMs)) staying.push(each)
  }
  return staying
}

/** Explains why a state cannot be restored now. Returns undefined if a restore is possible. */
export function whyNotRestored(state: Readonly<PeerState>, { version, chainId }: OldState): string | undefined {
  const { lineage, versions, running } = state
  if (lineage === undefined) return 'this peer has not joined its network yet'
  if (state.damage !== undefined) return state.damage
  if (chainIdPrefix(state.log, version) !== chainId) return `it belongs to version ${version} of another history`
  const phase = versions.get(running)?.phase
  if (phase === 'trial' || phase === 'rollingBack')
    return `version ${running} is ${phase === 'trial' ? 'on trial' : 'rolling back'}: start the peer and wait until that has finished`
  return undefined
}

/**
 * Completes the restore of a state backup, so that the object runs the backup's version again. The peer stops serving earlier versions,
 * because the states of their simulation objects do not match the backup. All upgrades are put on hold until the operator resumes them.
 */
export function restored(turn: Turn, lineage: Lineage, code: number): void {
  const { state, entries } = turn
  const version = versionOf(state, lineage, code)
  for (const above of [...state.versions.keys()].filter(each => each > version)) {
    setPhase(turn, above, 'known')
    state.versions.delete(above)
  }
  state.restoring = undefined
  state.running = version
  state.lowest = version
  updateRanVersions(state)
  entries.push(
    { type: 'running', version, chainId: chainIdPrefix(state.log, version) ?? '' },
    { type: 'served', low: version }
  )
  if (version > state.joinedAt && !state.versions.has(version))
    state.versions.set(version, newProgress(version, 'known', turn.now.wallMs))
  if (state.versions.has(version)) setPhase(turn, version, 'committed')
  holdAll(turn, true)
}

/** Handles a restore that did not take place. The peer continues with its current version. */
export function notRestored({ state, entries }: Turn): void {
  state.restoring = undefined
  entries.push({ type: 'running', version: state.running, chainId: chainIdPrefix(state.log, state.running) ?? '' })
}

/**
 * Returns the version to run after a restore. Several versions can have the code that wrote the backup. This function picks the newest of
 * them that the object has run.
 */
function versionOf({ log, running, versions }: PeerState, lineage: Lineage, code: number): number {
  let version = code
  const isReached = (each: number): boolean => each <= running && versions.get(each)?.phase !== 'superseded'
  for (let v = code + 1; isReached(v) && classAt(log, lineage, v).codeVersion === code; v++) version = v
  return version
}
