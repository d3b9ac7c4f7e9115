import { isHttpAnswer, type HttpAnswer } from '@instar/core'
import { HttpFailed } from '../../definition/call-refusal.js'

/** Passes HTTP headers and status between the caller and the program, for a call that arrived over HTTP. */
export interface HttpExchange {
  /** The caller's headers, to be sent with each request to the program. Headers about the connection and the body are already removed. */
  readonly headers: Readonly<Record<string, string>>
  /** Reports a successful answer of the program, so that its status and headers (such as cookies) can reach the caller. */
  answered(verb: string, status: number, headers: HttpFailed['headers']): void
}

/** The size limit for an HTTP response carried inside a `CallError`. The whole error, including its message, must fit into 16 KiB. */
const answerBytesMax = 8 * 1024
const headersMax = 20

/**
 * Extracts the HTTP response from an `HttpFailed`. If the response is too large, drops its body and, if needed, its headers. Never throws.
 */
export function httpAnswerOf(thrown: unknown): HttpAnswer | undefined {
  try {
    if (!(thrown instanceof HttpFailed)) return undefined
    const { status, body = '' } = thrown
    const isText = typeof body === 'string'
    const named = { 'content-type': isText ? 'text/plain; charset=utf-8' : 'application/json', ...thrown.headers }
    const headers = Object.entries<string | readonly string[] | undefined>(named)
      .flatMap(([name, values]) => [values ?? []].flat().flatMap(value => [name, value]))
      .slice(0, 2 * headersMax)
    const answer = [
      { status, headers, body: isText ? body : JSON.stringify(body) },
      { status, headers },
      { status, headers: [] }
    ].find(each => Buffer.byteLength(JSON.stringify(each)) <= answerBytesMax)
    return isHttpAnswer(answer) ? answer : undefined
  } catch {
    // The thrown error cannot be read or serialized as JSON. Omit the HTTP response; the caller still gets `Failed` with the reason.
    return undefined
  }
}
