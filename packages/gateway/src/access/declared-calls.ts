import {
  CallError,
  declaresCallsToClass,
  hasJoined,
  isOffUpgradePath,
  lowestRunnableVersion,
  mayInstallVersion,
  servedVersionRange,
  type PeerState
} from '@instar/core'
import type { RpcHello } from '@instar/rpc'

/**
 * Returns an error if a member of a private network may not call this peer, or undefined if it may. A release on this peer's upgrade path
 * must declare that the caller's class calls this peer's class. That release must be neither stopped nor failed here. The declaration stays
 * valid until this peer has retired that release, because the caller may still run it.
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
  // The caller's outbox drops a call that is rejected. So return the retryable `NotYet` if the declaring release may still arrive.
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
