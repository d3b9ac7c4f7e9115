/**
 * The result of checking bytes from another peer.
 *
 * - `accept`: the bytes are valid.
 * - `ignore`: the bytes are not valid now, but newer metadata could make them valid. The receiver fetches newer metadata from the sender
 *   (§13).
 * - `reject`: the bytes are malformed, too large or wrongly signed. No newer metadata can make them valid. The receiver lowers the score of
 *   the sender.
 */
export type Verdict<T> =
  | { readonly verdict: 'accept'; readonly value: T }
  | { readonly verdict: 'ignore'; readonly code: string; readonly detail: string }
  | { readonly verdict: 'reject'; readonly code: string; readonly detail: string }

/** Returns the verdict for valid bytes, with their parsed value. */
export function accept<T>(value: T): Verdict<T> {
  return { verdict: 'accept', value }
}

/** Returns the verdict for bytes that cannot be verified yet, but that newer metadata could make valid. */
export function ignore(code: string, detail: string): Verdict<never> {
  return { verdict: 'ignore', code, detail }
}

/** Returns the verdict for bytes that can never be valid. Their sender is at fault. */
export function reject(code: string, detail: string): Verdict<never> {
  return { verdict: 'reject', code, detail }
}
