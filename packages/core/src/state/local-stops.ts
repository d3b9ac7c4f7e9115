// The ways in which an operator says no (§1). A hold names one version. The policy's `hold` stops all versions, and its `highestVersion`
// those above a number. `keepOut` and `hold: unload` also keep the code of the stopped versions out. With `ask`, each version is
// stopped and kept out until the operator approves it.
//
// Only the operator ends a local stop. So holds are not part of a version's progress, which rollbacks, restores and signed orders reset.

import { defaultPolicy, type LocalPolicy, type PolicyOverrides } from '../config.js'
import { defined } from '../primitives/defined.js'
import { chainIdPrefix, updateAt, upgradeAt } from '../version-log/version-log.js'
import { rollbackTargetOf } from './history.js'
import type { JournalEntry } from './journal-entries.js'
import { effectivePolicy } from './policy.js'
import type { Hold, PeerState } from './state.js'
import { lacksUpgrade } from '../version-log/layout.js'
import { isFailurePhase, occupiesLimit } from '../phase.js'
import { isOffPath } from './upgrade-path.js'
import { isWaived } from './approval.js'

/** The operator's no to one version. */
export interface LocalStop {
  /** Whether the operator has stopped this version, all versions above a number, all versions, or all that are not approved. */
  readonly scope: 'version' | 'above' | 'all' | 'unapproved'
  /** Whether the peer loads none of the version's code, even for a rehearsal. */
  readonly keepsCodeOut: boolean
  /** The command that takes the stop back. */
  readonly command: string
  /** Names the stop and its command, as a clause. */
  readonly reason: string
}

/** Returns the operator's no to a version of the service or to an update of Instar. Of several stops, it returns the narrowest. */
export function localStopOf(state: Readonly<PeerState>, version: number, isPassed = false): LocalStop | undefined {
  const isUnapproved = !isPassed && lacksConsent(state, version)
  const { hold, highestVersion = Infinity, keepOut } = effectivePolicy(state)
  const stop = (scope: LocalStop['scope'], words: string, command: string): LocalStop => {
    const keepsCodeOut = keepOut || hold === 'unload' || isUnapproved
    const reason = `${words}${keepsCodeOut ? ', and keeps its code out' : ''}; \`${command}\` ends that`
    return { scope, keepsCodeOut, command, reason }
  }
  if (!isPassed && isHeld(state, version))
    return stop('version', 'an operator has put it on hold', `instar resume --local ${version}`)
  if (version > highestVersion) {
    const words = `the policy of this peer allows no version above ${highestVersion}`
    return stop('above', words, `instar peer policy highest-version ${version}`)
  }
  if (hold) return stop('all', 'an operator has put it on hold with all versions', 'instar resume --local')
  if (!isUnapproved) return undefined
  const command = `instar peer approve ${version}`
  return {
    scope: 'unapproved',
    keepsCodeOut: true,
    command,
    reason: `this peer asks its operator first; \`${command}\` allows it`
  }
}

/** Whether the rule `ask` stops a version. A version that brings no code for this peer needs no approval. */
export function lacksConsent(state: Readonly<PeerState>, version: number): boolean {
  const { log, lineage, running } = state
  if (!effectivePolicy(state).ask || version > log.length) return false
  const isUpdate = updateAt(log, version) !== undefined
  const progress = (isUpdate ? state.update.versions : state.versions).get(version)
  const { phase = 'known' } = progress ?? {}
  // A failed version is stopped anyway. The peer asks when a resume has ended that.
  if (isWaived(progress, 'question') || isFailurePhase(phase)) return false
  if (isUpdate) return progress !== undefined && !occupiesLimit(phase)
  if (lineage === undefined) return !state.isWithoutService
  if (version <= running) return false
  const isRevert = log[version - 1]?.descriptor.reverts !== undefined && lacksUpgrade(log, lineage, running, version)
  return isRevert || upgradeAt(log, lineage, version) !== undefined
}

/** Like `localStopOf`, for the service. It passes the number of a held or unapproved update of Instar, which would otherwise block all later versions. */
export function serviceLocalStopOf(state: Readonly<PeerState>, version: number): LocalStop | undefined {
  return localStopOf(state, version, updateAt(state.log, version) !== undefined)
}

/** Whether the operator holds this very version. */
export function isHeld({ holds, log }: Readonly<PeerState>, version: number): boolean {
  const hold = holds.get(version)
  return hold !== undefined && isSameVersion(hold.chainId, chainIdPrefix(log, version))
}

/** Returns a held version among those that the switch to `version` installs. The policy stops no upgrade that has begun. */
export function heldOnPathTo(state: Readonly<PeerState>, version: number): number | undefined {
  return [...state.holds.keys()].find(
    each =>
      each <= version &&
      each > rollbackTargetOf(state, version) &&
      (each === version || !isOffPath(state, each)) &&
      serviceLocalStopOf(state, each)?.scope === 'version'
  )
}

/** After a fork, two versions can share a number (§6). */
function isSameVersion(a: string | undefined, b: string | undefined): boolean {
  return a === undefined || b === undefined || a === b
}

/** Applies a journal entry to the holds. The entry may be about a version that the peer does not know, as after a restore. */
export function foldHold(holds: Map<number, Hold>, entry: JournalEntry): void {
  if (entry.type !== 'update' && entry.type !== 'operator') return
  const { version, chainId } = entry
  const word = entry.type === 'operator' ? entry.word : entry.held ? 'hold' : 'resume'
  if (word === 'hold') holds.set(version, { chainId, isUpdate: entry.type === 'update' })
  if (word === 'resume' && isSameVersion(holds.get(version)?.chainId, chainId)) holds.delete(version)
}

/** Returns the entries that add these holds to a journal. Instar 0.2.0 reads the hold of an update only from the update's own entry. */
export function holdEntries(holds: ReadonlyMap<number, Hold>, journal: readonly JournalEntry[]): JournalEntry[] {
  const updates = journal.filter(each => each.type === 'update')
  return [...holds].map(([version, { chainId, isUpdate }]) => {
    if (!isUpdate) return { type: 'operator', word: 'hold', version, ...defined({ chainId }) }
    const last = updates.findLast(each => each.version === version && each.chainId === chainId)
    const untouched = { phase: 'known', approved: false, goNow: false, passesPause: false } as const
    return { type: 'update', version, chainId: chainId ?? '', ...untouched, ...last, held: true }
  })
}

/** The two files in which a peer stores its local stops. */
export interface StoredStops {
  readonly journal: readonly JournalEntry[]
  /** The policy of the configuration file. */
  readonly policy: Partial<LocalPolicy>
}

/**
 * Returns the entries to append to the journal of `next`, so that all that `present` stops stays stopped after a restore or a reset. In a
 * restore, the other rules of the policy stay as `present` has them, because a backup may hold a consent that was withdrawn.
 */
export function carriedStops(present: StoredStops, next: StoredStops): JournalEntry[] {
  const [mine, theirs] = [readStops(present), readStops(next)]
  const { hold, highestVersion = Infinity, keepOut, ask, channel } = mine.policy
  const strength = (value: LocalPolicy['hold']): number => [false, true, 'unload'].indexOf(value)
  const stricter: PolicyOverrides = {
    ...(strength(hold) > strength(theirs.policy.hold) && { hold }),
    ...(highestVersion < (theirs.policy.highestVersion ?? Infinity) && { highestVersion }),
    ...(keepOut && !theirs.policy.keepOut && { keepOut }),
    ...(ask && !theirs.policy.ask && { ask }),
    // An older choice could move the peer to a channel that its operator has left.
    ...(channel !== undefined && channel !== theirs.policy.channel && { channel }),
    ...(mine.overrides.channel === null && { channel: null })
  }
  const stops = Object.entries(theirs.overrides).filter(([name]) => name in { hold, highestVersion, keepOut, ask })
  const isRestore = present.journal.length > 0 && next.journal.length > 0
  const set = { ...(isRestore ? mine : theirs).overrides, ...Object.fromEntries(stops), ...stricter }
  const isSame = JSON.stringify(set) === JSON.stringify(theirs.overrides)
  return [...holdEntries(mine.holds, next.journal), ...(isSame ? [] : [{ type: 'policy', set } as const])]
}

function readStops({ journal, policy }: StoredStops) {
  const holds = new Map<number, Hold>()
  for (const entry of journal) foldHold(holds, entry)
  const overrides = journal.findLast(each => each.type === 'policy')?.set ?? {}
  const config = { policy: { ...defaultPolicy, ...policy } }
  return { holds, overrides, policy: effectivePolicy({ config, policy: overrides }) }
}
