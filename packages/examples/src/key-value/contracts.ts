import { command, defineContract, query } from '@instar/simulator-runtime'
import * as z from 'zod'

/** A key of the store. Keys contain no spaces, `!` or `~`, because the classes use these characters as separators in their state. */
const key = z.string().regex(/^[\w.:/-]{1,200}$/)
const text = z.string().max(65_536)
const prefix = z.string().max(200)
const limit = z.int().min(1).max(1000)

/** Version 1 of the key-value store: all values are strings. */
export const keyValue = defineContract('KeyValue', {
  put: command(z.tuple([key, text]), z.void()),
  /** Deletes a key. Returns whether the key existed. */
  delete: command(z.tuple([key]), z.boolean()),
  get: query(z.tuple([key]), text.nullable()),
  /** Returns the first `limit` keys with this prefix, in alphabetical order. */
  list: query(z.tuple([prefix, limit]), z.array(key))
})

const value = z.union([text, z.number(), z.boolean()])
export type Value = z.infer<typeof value>

/** The value expires after `ttlMs` milliseconds. Without `ttlMs`, it never expires. */
const lifetime = z.object({ ttlMs: z.int().min(1).max(1e12).optional() })
export type Lifetime = z.infer<typeof lifetime>

const expiresAt = z.int().nullable()
const entry = z.object({ value, expiresAt })
export type KeyValueEntry = z.infer<typeof entry>

/** Version 2 of the key-value store: values can also be numbers or booleans, and can expire. An expired value counts as deleted. */
export const typedKeyValue = defineContract('TypedKeyValue', {
  put: command(z.tuple([key, value, lifetime]), z.void()),
  delete: command(z.tuple([key]), z.boolean()),
  /** Deletes up to `limit` expired entries from the disk, the oldest first. Returns their keys. */
  sweep: command(z.tuple([limit]), z.array(key)),
  get: query(z.tuple([key]), entry.nullable()),
  list: query(z.tuple([prefix, limit]), z.array(entry.extend({ key })))
})

/** The sequence numbers of the writes whose values a client has read. */
const context = z.array(z.int().min(0)).max(1000)
/** One of several values that are in conflict. `value` is null if the key was deleted or the value has expired. */
const sibling = entry.extend({ version: z.int().min(0), value: value.nullable() })
export type Sibling = z.infer<typeof sibling>

/** Maximum number of values of one key that can be in conflict. */
export const siblingsMax = 16

/**
 * Version 3 of the key-value store detects concurrent writes. Each write lists the values that the client has read, and replaces only those
 * values. Any other values of the key remain, in conflict with the new value. To end a conflict, a client either reads and overwrites all
 * values, or picks one value with `resolve`.
 */
export const causalKeyValue = defineContract('CausalKeyValue', {
  /** Writes a value. Returns the sequence number of the write. */
  put: command(z.tuple([key, value, lifetime.extend({ context })]), z.int()),
  /** Deletes the values that the client has read. Returns whether any value was deleted. */
  delete: command(z.tuple([key, context]), z.boolean()),
  /** Ends a conflict: keeps the value with the given sequence number and removes the other values. */
  resolve: command(z.tuple([key, z.int().min(0)]), z.void()),
  sweep: command(z.tuple([limit]), z.array(z.object({ key, version: z.int() }))),
  /**
   * Returns all values of a key, the oldest first, or none if the key is deleted. The client passes `context`
   * to its next write of this key.
   */
  get: query(z.tuple([key]), z.object({ values: z.array(sibling), context })),
  list: query(z.tuple([prefix, limit]), z.array(key))
})

/** Version 4 of the key-value store: it also lists the keys that have conflicts. */
export const reviewedKeyValue = defineContract('CausalKeyValue', {
  ...causalKeyValue.methods,
  /** Returns the first `limit` keys with this prefix that are in conflict. */
  conflicts: query(z.tuple([prefix, limit]), z.array(key))
})
