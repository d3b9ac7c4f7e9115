import { parseTraceparent, type CallError } from '@instar/formats'
import type { HostCallRequest, HttpResponseHead } from '../host-types.js'

/** An HTTP client for tests. It sends back all cookies that it receives, whatever their path, domain or age, and does not follow redirects. */
export class TestBrowser {
  /** The headers of the next calls, including `cookie`. A test may change them. */
  readonly headers: Headers
  /** The response headers of the last call. `status` is set only for a redirect or an `HttpFailed` error. */
  response: { readonly status: number | undefined; readonly headers: Headers } = {
    status: undefined,
    headers: new Headers()
  }

  constructor(headers: Readonly<Record<string, string>> = {}) {
    this.headers = new Headers(headers)
  }

  /** Returns the fields that a peer adds to the call of an HTTP caller. @hidden */
  toRequest(): Pick<HostCallRequest, 'http' | 'traceparent'> {
    const headers = Object.fromEntries(this.headers)
    return { http: { headers, answered: () => undefined }, traceparent: parseTraceparent(headers['traceparent']) }
  }

  /** Records the response headers of a call that has ended at the time `nowMs`, and updates the cookies. @hidden */
  receive(head: HttpResponseHead | undefined, nowMs: number): void {
    this.response = { status: head?.status, headers: new Headers(head?.headers.map(each => [...each])) }
    for (const line of this.response.headers.getSetCookie()) {
      const [pair = ''] = line.split(';')
      const start = pair.slice(0, pair.indexOf('=') + 1)
      const others =
        this.headers
          .get('cookie')
          ?.split(/; */)
          .filter(each => !each.startsWith(start)) ?? []
      const cookies = isExpired(line, nowMs) ? others : [...others, pair]
      if (cookies.length === 0) this.headers.delete('cookie')
      else this.headers.set('cookie', cookies.join('; '))
    }
  }

  /** Records the HTTP status and headers of a failed call, and updates the cookies. @hidden */
  receiveError(error: CallError, nowMs: number): void {
    const { status, headers: list = [] } = error.detail.http ?? {}
    const headers = list.flatMap((name, at) => (at % 2 === 0 ? [[name, list[at + 1] ?? ''] as const] : []))
    this.receive({ status, headers }, nowMs)
  }
}

function isExpired(setCookie: string, nowMs: number): boolean {
  const maxAge = /; *max-age=(-?\d+)/i.exec(setCookie)?.[1]
  if (maxAge !== undefined) return Number(maxAge) <= 0
  return Date.parse(/; *expires=([^;]+)/i.exec(setCookie)?.[1] ?? '') <= nowMs
}
