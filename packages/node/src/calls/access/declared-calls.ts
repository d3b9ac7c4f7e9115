import { CallError, declaresCalls, floorOf, hasJoined, servedRange, type PeerState } from '@instar/core'
import type { Hello } from '@instar/rpc'

/**
 * Returns why a member of a private network may not call this peer, or undefined if it may. A release must declare the call. The
 * declaration counts until this peer has retired that release, because the caller may still run it.
 */
export function refuseUndeclared(state: Readonly<PeerState>, callerClass: string, hello: Hello): CallError | undefined {
  const { log, lineage } = state
  if (
    lineage !== undefined &&
    declaresCalls(log, callerClass, lineage.className, servedRange(state)?.[0] ?? floorOf(state))
  )
    return undefined
  // A queued call is dropped after a refusal, so it must wait if the declaration may be on its way.
  if (!hasJoined(state) || (hello.versions.at(-1)?.[0] ?? 0) > log.length)
    return new CallError('NotYet', { message: 'This peer does not know yet who may call it.', retryAfterMs: 200 })
  return new CallError('NotAdmitted', {
    message: `The network is private, and no release declares that ${callerClass} calls ${lineage?.className ?? 'this peer'}. Call with a token, or ask the authors to add the contract to \`calls\`.`
  })
}
