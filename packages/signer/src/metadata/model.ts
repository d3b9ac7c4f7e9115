import { isDeepStrictEqual } from 'node:util'
import { accept, messageOf, reject, type Verdict } from '@instar/core'
import type { JsonObject } from './canonical.js'
import type { Document } from './document.js'

/**
 * Parses the content of a document with `read`, which throws for malformed content. Verify the signatures first: some parsers
 * (`@tufjs/models`) take more than linear time, so any peer could waste CPU time by sending unsigned data (R19).
 */
export function readModel<Model>(document: Document, read: (signed: JsonObject) => Model): Verdict<Model> {
  try {
    return accept(read(document.signed))
  } catch (cause) {
    return reject('BadMetadata', `${document.role} ${document.version}: ${messageOf(cause)}`)
  }
}

/**
 * Checks that the parsed model equals the signed body. The parser could drop a field or fill in a default, and the peer would then trust a
 * value that was never signed.
 */
export function assertSame(model: unknown, signed: unknown): void {
  if (!isDeepStrictEqual(model, signed)) throw new TypeError('the parsed model differs from the signed body')
}
