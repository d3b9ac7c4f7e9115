// The client over fetch watches all its queries through `POST /`, where a reverse proxy's rules for their paths do not apply. So the client
// first sends each query to its own path, and the peer signs it there. A shared stream runs only what the peer has signed.

import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { parseTaggedJson, toTaggedJson, type WatchedQuery } from '@instar/simulator-runtime/web'

type Query = Pick<WatchedQuery, 'method' | 'args'>

/** How long a caller can open new streams after the proxy has begun to refuse it. A client with an older signature gets a new one. */
const validMs = 10 * 60_000
const signatureCharacters = 43

/** Signs and verifies the queries of one listener. Its key exists only in memory, so a restart makes all signatures invalid. */
export class QuerySigner {
  readonly #key = randomBytes(32)
  readonly #now: () => number

  /** @param now a clock in milliseconds */
  constructor(now: () => number) {
    this.#now = now
  }

  /** Returns a text that contains the query. It is valid for one contract, because another one may give the method another path. */
  sign({ method, args }: Query, revision: number): string {
    const payload = toTaggedJson([Math.ceil(this.#now()) + validMs, method, args])
    return this.#computeSignature(payload, revision) + payload
  }

  /** Returns the query in a text from `sign`. Returns undefined if the text is forged, has expired, or belongs to another contract. */
  verify(signed: string, revision: number): Query | undefined {
    const payload = signed.slice(signatureCharacters)
    const given = Buffer.from(signed.slice(0, signatureCharacters))
    const expected = Buffer.from(this.#computeSignature(payload, revision))
    if (given.byteLength !== expected.byteLength || !timingSafeEqual(given, expected)) return undefined
    const [expiresMs, method, args] = parseTaggedJson(payload) as [number, string, unknown[]]
    return this.#now() < expiresMs ? { method, args } : undefined
  }

  #computeSignature(payload: string, revision: number): string {
    return createHmac('sha256', this.#key).update(`${revision} ${payload}`).digest('base64url')
  }
}
