import { CallError } from '@instar/core'
import { decodeValue, encodeValue } from '../../codec/codec.js'
import type { CallRequest } from '../host-types.js'
import { Layer } from '../state/layer.js'
import type { Deadlines } from './deadlines.js'
import type { FacadeMethod } from './facade.js'
import { deadlineExceeded, upgrading } from './failures.js'
import type { Serving } from './requests.js'
import type { Sessions, Turn } from './sessions.js'

/** Creates a session for the caller. Returns the session's name when its record is stored (§12). @throws CallError */
export async function createSession({ store, sessions }: Serving, { caller, args }: CallRequest): Promise<Uint8Array> {
  const [isTrusted, isOutbox] = decodeValue(args) as readonly unknown[]
  const layer = new Layer()
  const trustedQuota = isOutbox === true ? 'trustedOutbox' : 'trusted'
  const name = sessions.open(caller, isTrusted === true ? trustedQuota : 'untrusted', layer)
  if (await store.tryCommit(layer)) return encodeValue(name)
  throw upgrading('the state cannot be written, so no session can be opened')
}

/**
 * Deduplicates a request within its session (§12). For a retry, returns the answer of the first run. For a new request, returns a `Turn`,
 * which permits it to run. For a request without a session, returns `undefined`.
 *
 * @throws CallError if the request is not allowed to run, or the error with which its first run ended
 */
export function deduplicateRequest(
  sessions: Sessions,
  deadlines: Deadlines,
  method: FacadeMethod,
  { session, seq, doneBelow, isRepeat, caller }: CallRequest,
  remainingMs: number
): Turn | Promise<Uint8Array> | undefined {
  if (session === undefined) return undefined
  const begun = sessions.begin({ caller, session, seq, doneBelow, isRepeat, method: method.name })
  if ('turn' in begun) return begun.turn
  if ('join' in begun) {
    return deadlines.limit(begun.join, remainingMs, () =>
      deadlineExceeded(`${method.name} did not answer in time`, 'unknown')
    )
  }
  if (begun.answer instanceof CallError) return Promise.reject(begun.answer)
  return Promise.resolve(begun.answer)
}
