import { CallError, isRetryable } from '@instar/formats'
import type { Method } from '@instar/simulator-runtime'
import { parseTaggedJson, routeArgumentToHttpRequest, toTaggedJson } from '@instar/simulator-runtime/web'
import {
  computeFetchBackoffMs,
  encodeArgumentsOrThrow,
  type FetchTransport,
  type PeerHttpRequest
} from './transport.js'

/** A call of one method of the client's contract. */
export interface Call {
  readonly name: string
  readonly method: Method
  readonly args: readonly unknown[]
}

/** Calls a method, and retries it until the deadline. All attempts of a command or flow send the same Idempotency-Key. @throws CallError */
export async function callMethodOverHttp(transport: FetchTransport, call: Call, timeoutMs = 60_000): Promise<unknown> {
  const request = toPeerRequest(call)
  const hasEffects = call.method.kind !== 'query'
  const headers: Record<string, string> = { ...request.headers }
  if (hasEffects) headers['idempotency-key'] = createIdempotencyKey()
  const signal = AbortSignal.timeout(timeoutMs)
  // Use the wall clock, because the monotonic clock stops while a laptop sleeps.
  const startMs = Date.now()
  let mayHaveRun = false
  for (let failures = 0; ; failures++) {
    if (mayHaveRun) headers['instar-retry-age'] = `${Date.now() - startMs}`
    try {
      const response = await transport.send({ ...request, headers, signal })
      return parseTaggedJson(await response.text())
    } catch (thrown) {
      const error = signal.aborted ? createTimeoutError(call, timeoutMs) : transport.toCallError(thrown)
      // The peer stores a `Failed` error and returns it to every retry. So this error is the final outcome, whatever happened to earlier attempts.
      if (error.code === 'Failed') throw error
      mayHaveRun ||= hasEffects && error.detail.executed === 'unknown'
      const retryDelayMs = computeFetchBackoffMs(failures, error)
      if (!canRetry(error) || Date.now() + retryDelayMs >= startMs + timeoutMs)
        throw mayHaveRun ? new CallError(error.code, { ...error.detail, executed: 'unknown' }) : error
      await new Promise(resolve => setTimeout(resolve, retryDelayMs))
    }
  }
}

/** Builds the HTTP request for a call, at the URL path of its method. @throws CallError InvalidInput */
export function toPeerRequest(call: Call): Omit<PeerHttpRequest, 'signal'> {
  const route = encodeArgumentsOrThrow(call.name, () => toRoute(call))
  return { ...route, headers: { 'instar-method': encodeURIComponent(call.name) } }
}

function toRoute({ name, method: { http }, args }: Call): Pick<PeerHttpRequest, 'verb' | 'path' | 'body'> {
  if (http === undefined) return { verb: 'POST', path: `/${encodeURIComponent(name)}`, body: toTaggedJson(args) }
  const { body, ...parameters } = (args[0] ?? {}) as Record<string, unknown>
  const { verb, url } = routeArgumentToHttpRequest(http, parameters)
  // `fetch` would resolve the segments "." and "..", and send the request to another path.
  if (/\/\.\.?($|[/?])/.test(url)) throw new TypeError('a path parameter cannot be "." or ".."')
  return { verb, path: url, body: body === undefined ? null : toTaggedJson(body) }
}

function canRetry({ code, detail }: CallError): boolean {
  // In a burst of commands, the peer can evict a session before the session's command has begun. That command has not run, so a retry is
  // safe.
  if (code === 'SessionLost') return detail.executed === 'no'
  // An `Upgrading` error has a `reason` if the code of a committed version has failed. Do not retry such an error, because each attempt
  // would repeat the command's external side effects.
  return isRetryable(code) && (code !== 'Upgrading' || detail.reason === undefined)
}

/** Creates a random key. It avoids `crypto.randomUUID`, which a page without TLS does not have. */
function createIdempotencyKey(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), byte => byte.toString(16).padStart(2, '0')).join('')
}

function createTimeoutError({ name }: Call, timeoutMs: number): CallError {
  const message = `${name} got no response within ${timeoutMs} ms.`
  return new CallError('DeadlineExceeded', { message, executed: 'unknown' })
}
