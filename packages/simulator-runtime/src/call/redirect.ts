// A redirect takes three forms on its way to the caller:
//
// 1. `ctx.redirect` throws a `Redirect`, which unwinds the author's code. The scope remembers it, so catching it changes nothing.
// 2. The request ends with an empty result whose head has `endsMethod`. So the host commits and stores it like any other success.
// 3. The host responds with the error `Failed` and a `location`, because there is no result. The gateway sends an HTTP caller the redirect.

import { CallError } from '@instar/formats'
import { encodeValue } from '../codec/codec.js'
import type { MethodKind } from '../contract/contract.js'
import type { EncodedCallResult, HttpResponseHead } from '../host-types.js'

/** The exception that `ctx.redirect` throws. */
export class Redirect extends Error {
  override readonly name = 'Redirect'
  readonly head: HttpResponseHead

  constructor(head: HttpResponseHead) {
    super('a redirect has ended the method')
    this.head = head
  }

  get location(): string {
    return locationOf(this.head)
  }

  toResult(): EncodedCallResult {
    return Object.assign(encodeValue(undefined), { head: this.head })
  }
}

/** Returns the error that tells the caller of a method about its redirect. Only an HTTP caller gets the other headers, such as cookies. */
export function toRedirectError(head: HttpResponseHead, kind: MethodKind, isHttp: boolean): CallError {
  const location = locationOf(head)
  const reason = `redirect to ${location}`
  return new CallError('Failed', {
    message: `the ${kind} has ended with a ${reason}`,
    reason,
    location,
    executed: kind === 'query' ? 'no' : 'yes',
    http: { status: head.status ?? 303, headers: isHttp ? head.headers.flat() : [], body: '' }
  })
}

function locationOf({ headers }: HttpResponseHead): string {
  return headers.find(([name]) => name === 'location')?.[1] ?? ''
}
