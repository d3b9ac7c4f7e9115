import { isHttpAnswer, type HttpAnswer } from '@instar/core'
import { HttpFailed } from '../../definition/call-refusal.js'

/** The HTTP side of a call that came from the peer's HTTP listener. */
export interface HttpExchange {
  /** The caller's headers, to be sent with each request to the program. Headers about the connection and the body are already removed. */
  readonly headers: Readonly<Record<string, string>>
  /** Reports a successful answer of the program, so that its status and headers (such as cookies) can reach the caller. */
  answered(verb: string, status: number, headers: HttpFailed['headers']): void
}

/** A call error must fit into 16 KiB, together with its message. */
const answerBytesMax = 8 * 1024
const headersMax = 20

/** Returns the answer in an `HttpFailed`. An answer that is too large loses its body, and then its headers. Never throws. */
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
    // The author's value cannot be read, or is not JSON. The caller still gets `Failed` with the reason.
    return undefined
  }
}
