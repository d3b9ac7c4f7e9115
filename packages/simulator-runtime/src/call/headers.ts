// The rules for `ctx.header`, `ctx.setHeader` and `ctx.redirect`. The response headers are part of the encoded result. So the headers are
// stored with the result, and are returned again on a retry. A failed call has no result, and therefore none of these headers.

import type { FacadeCode } from '../code/facade.js'
import { createOutOfContractError } from '../code/call-errors.js'
import type { HttpResponseHead } from '../host-types.js'

/** The maximum size of the HTTP headers that a class sets in one response. */
const responseHeaderBytesMax = 8 * 1024

const namePattern = /^[\w!#$%&'*+.^`|~-]{1,100}$/
const valuePattern = /^[\t\x20-\x7e]*$/
const redirectStatuses = [301, 302, 303, 307, 308]
/**
 * The headers that a class must not set. The headers that describe the connection and the body are set by the peer. The CORS headers are
 * reserved, because only the operator may allow other origins.
 */
const reservedNames = [
  /^(connection|keep-alive|proxy-.*|te|trailer|transfer-encoding|upgrade|http2-settings|expect)$/,
  /^(content-(length|type|encoding|md5|range)|(content-|repr-)?digest|accept(-encoding|-ranges)?|(if-)?range)$/,
  /^(instar[\W_]|idempoten(cy|t)-|access-control-)/
]

/**
 * Checks that the code has declared the option `headers`. The defence against cross-site request forgery depends on that declaration.
 *
 * @throws CallError OutOfContract if the option is missing
 */
export function assertHeadersOptionDeclared(facade: FacadeCode, member: string): void {
  if (facade.usesHeaders === true) return
  const advice =
    facade.role === 'object'
      ? 'add it to defineClass(…, { headers: true })'
      : 'add { headers: true } to the class in `to`, or pass an old class with that option as `from`'
  throw createOutOfContractError(facade, member, `it uses headers without the option \`headers\`: ${advice}`)
}

/** Returns a header's name in lower case. @throws TypeError if HTTP does not allow the name */
export function normaliseHeaderName(name: string): string {
  if (typeof name === 'string' && namePattern.test(name)) return name.toLowerCase()
  throw new TypeError('the name of a header is invalid: use 1 to 100 letters, digits and hyphens')
}

interface StagedHeader {
  readonly name: string
  readonly value: string
  /** The status of a redirect. */
  readonly status?: number | undefined
  /** Identifies the version whose code has set the header. The value is the key prefix of that version's state. */
  readonly owner: string
  isUndone?: true
}

/** The response headers that a running request has set. Error messages never quote a header's value, because it can be a secret. */
export class StagedResponseHeaders {
  readonly #staged: StagedHeader[] = []

  /** Sets a response header. @throws TypeError if the header is invalid or reserved */
  set(givenName: string, value: string, owner = ''): void {
    const name = normaliseHeaderName(givenName)
    if (reservedNames.some(each => each.test(name)))
      throw new TypeError(`only the peer sets the header ${name}: remove this call of ctx.setHeader`)
    if (typeof value !== 'string' || !valuePattern.test(value))
      throw new TypeError(`the value of the header ${name} must be printable ASCII: use encodeURIComponent`)
    this.#staged.push({ name, value, owner })
  }

  /** Makes the response a redirect. @throws TypeError if the URL is empty, or the status is not a redirect status */
  redirect(url: string, status = 303, owner = ''): void {
    if (typeof url !== 'string' || url === '' || !redirectStatuses.includes(status))
      throw new TypeError(`ctx.redirect takes a URL and one of the statuses ${redirectStatuses.join(', ')}`)
    const value = url.toWellFormed().replace(/[^\x21-\x7e]+/g, encodeURI)
    this.#staged.push({ name: 'location', value, status, owner })
  }

  /** Returns the head with which a staged redirect ends the method. @throws RangeError if the headers exceed the size limit */
  toFinalHead(): HttpResponseHead {
    return { ...(this.toResponseHead() as HttpResponseHead), endsMethod: true }
  }

  /** Adds the response headers that a successful step of a flow has set. */
  adopt({ status, headers }: HttpResponseHead): void {
    for (const [name, value] of headers) this.#staged.push({ name, value, status, owner: '' })
  }

  /** Returns a savepoint for {@link rollBack}. */
  mark(): number {
    return this.#staged.length
  }

  /**
   * Discards the headers that were set after the savepoint `mark`. Headers set by the versions in `kept` remain. `kept` identifies each
   * version by the key prefix of its state.
   */
  rollBack(mark: number, kept: readonly string[]): void {
    for (const each of this.#staged.slice(mark)) if (!kept.includes(each.owner)) each.isUndone = true
  }

  /**
   * Returns the response's status and headers: all cookies, and the last value of each other header. Returns undefined if no header is set.
   * @throws RangeError if the headers exceed the size limit
   */
  toResponseHead(): HttpResponseHead | undefined {
    const active = this.#staged.filter(each => each.isUndone !== true)
    if (active.length === 0) return undefined
    const last = new Map(active.map(each => [each.name, each]))
    const headers = active
      .filter(each => each.name === 'set-cookie' || last.get(each.name) === each)
      .map(({ name, value }) => [name, value] as const)
    const bytes = headers.reduce((sum, [name, value]) => sum + name.length + value.length, 0)
    if (bytes > responseHeaderBytesMax)
      throw new RangeError(`its headers have ${bytes} bytes, but at most ${responseHeaderBytesMax} can be sent`)
    return { status: active.findLast(each => each.status !== undefined)?.status, headers }
  }
}
