import {
  hasJoined,
  isOffUpgradePath,
  lowestRunnableVersion,
  mayInstallVersion,
  servedVersionRange,
  type PeerState
} from '@instar/core'
import { CallError, declaresCallsToClass } from '@instar/formats'
import type { RpcHello } from '@instar/rpc'

/**
 * Checks whether a member of a private network may call this peer. Returns undefined if it may, and an error otherwise. A release on this
 * peer's upgrade path must declare that the caller's class calls this peer's class. The declaring release must not have been stopped or
 * have failed at this peer. The declaration stays valid until this peer has retired the declaring release, because the caller may still run
 * that release.
 */
export function rejectUndeclaredCall(
  state: Readonly<PeerState>,
  callerClass: string,
  hello: RpcHello
): CallError | undefined {
  const { log, lineage, running } = state
  const path = log
    .slice(Math.max(1, servedVersionRange(state)?.[0] ?? lowestRunnableVersion(state)) - 1)
    .map(each => each.version)
    .filter(version => version === running || !isOffUpgradePath(state, version))
  const first = lineage && path.find(version => declaresCallsToClass(log, callerClass, lineage.className, version))
  // The caller's outbox drops a call that is rejected. So return the retryable error `NotYet` if a release that declares the call may still
  // arrive.
  const notYet = (message: string) => new CallError('NotYet', { message, retryAfterMs: 200 })
  if (first !== undefined)
    return first > running && !mayInstallVersion(state, first)
      ? notYet('This peer may not install the release that declares this call yet.')
      : undefined
  if (!hasJoined(state) || (hello.versions.at(-1)?.[0] ?? 0) > log.length)
    return notYet('This peer does not know yet who may call it.')
  return new CallError('NotAdmitted', {
    message: `The network is private, and no release declares that ${callerClass} calls ${lineage?.className ?? 'this peer'}. Call with a token, or ask the authors to add the contract to \`calls\`.`
  })
}
