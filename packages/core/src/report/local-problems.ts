// Lists the problems of this peer. Every wait is a problem, except for waits that end by themselves and waits that an operator or a
// schedule has chosen (promise C of docs/internals/rules.md).

import { isStoppedPhase } from '@instar/formats'
import { findWait } from '../lifecycle/find-wait.js'
import type { Now } from '../now.js'
import { isWaitCode, type Problem } from '../problems/advice.js'
import { listServiceProblems, listVersionProblems } from '../problems/problems.js'
import type { PeerState } from '../state/state.js'
import { listDeadlineProblems } from './deadlines.js'

/**
 * Lists the problems that keep versions of the service, or updates of Instar, from advancing at this peer.
 * @param isOwnOnly whether to leave out the waits that other peers cause
 */
export function listLocalProblems(state: Readonly<PeerState>, now: Now, isOwnOnly = false): Problem[] {
  const updates = state.config.updates === undefined ? [] : [...state.update.versions.values()]
  // An update of Instar no longer matters once the peer has begun to install a later update.
  const begun = updates.filter(({ phase }) => phase !== 'known' && !isStoppedPhase(phase))
  const current = updates.filter(({ version }) => begun.every(each => each.version <= version))
  const ofVersions = [...state.versions.values(), ...current].flatMap(progress => {
    const { version, phase } = progress
    const wait = phase === 'committed' ? undefined : findWait(state, progress, now)
    const { code = '', cause, endsByItself = false } = wait ?? {}
    const isListed = isWaitCode(code) && !(isOwnOnly && (code === 'failures' || code === 'documents'))
    return [
      ...listVersionProblems(state, progress),
      ...(isListed ? [{ code, version, phase, cause, endsByItself }] : []),
      ...listDeadlineProblems(state, progress, wait, now, isOwnOnly)
    ]
  })
  return [...listServiceProblems(state, now), ...ofVersions]
}
