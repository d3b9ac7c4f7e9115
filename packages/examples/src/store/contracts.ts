import { command, defineContract, flow, query } from '@instar/simulator-runtime'
import * as z from 'zod/mini'

const name = z.string().check(z.minLength(1), z.maxLength(200))
const key = name
const value = z.string().check(z.maxLength(100_000))
/** Milliseconds since 1970. */
const time = z.int()
/** The hash of the list of stores that the caller knows. */
const ringId = z.int()
/** Keys, each with a hash of its stored data. */
const digests = z.array(z.tuple([key, z.int()]))

const entry = z.object({ value, time })
/** A value with its timestamp, as version 1 stores it. */
export type TimestampedValue = z.infer<typeof entry>

const vector = z.record(name, time)
/** A version vector: for each writer, the time of its latest write that has been seen. */
export type VersionVector = z.infer<typeof vector>

const sibling = z.object({ value, time, writer: name, seen: vector })
/** One write of a key that no later write has replaced. Version 2 stores a list of these siblings for each key. */
export type Sibling = z.infer<typeof sibling>

/** The contract methods with which the stores repair missing replicas, so that each key has three copies again. Both versions have these methods. */
export const repairMethods = {
  startRepair: command(z.tuple([]), z.void()),
  repair: flow(z.tuple([]), z.void()),
  digests: query(z.tuple([]), digests),
  lacks: query(z.tuple([ringId, digests]), z.array(key)),
  forget: command(z.tuple([ringId, key]), z.void())
}

/** The contract of a gateway, which forwards its clients' calls to the stores, and stores nothing itself. */
export const gateway = defineContract('Gateway', {
  put: flow(z.tuple([key, value]), z.void(), { anyPeer: true }),
  get: flow(z.tuple([key]), z.nullable(value), { anyPeer: true })
})

/**
 * Version 1 of the store's contract. Clients call `put` and `get`. Other peers call `keep` and `fetch`, which write and read only this
 * store's copy.
 */
export const store = defineContract('Store', {
  ...gateway.methods,
  keep: command(z.tuple([ringId, key, entry]), z.void()),
  fetch: query(z.tuple([ringId, key]), z.nullable(entry)),
  ...repairMethods
})

/**
 * Version 2 of the store's contract. Clients call `write` and `read`. Other peers call `merge` and `siblings`, which write and read only
 * this store's copy.
 */
export const causalStore = defineContract('Store', {
  write: flow(z.tuple([key, value, name, vector]), z.void(), { anyPeer: true }),
  read: flow(z.tuple([key]), z.object({ values: z.array(value), seen: vector }), { anyPeer: true }),
  merge: command(z.tuple([ringId, key, z.array(sibling).check(z.minLength(1))]), z.void()),
  siblings: query(z.tuple([ringId, key]), z.array(sibling)),
  ...repairMethods
})
