import * as z from 'zod'
import type { JsonObject } from './canonical-json.js'
import {
  parseTargetValue,
  readEmbeddedTargetValues,
  readVersionFromTargetPath,
  sha256HexSchema
} from './target-entry.js'

export const haltOrderSchema = z.strictObject({
  format: z.literal(1),
  version: z.int().min(1),
  /** The hash of all upgrades up to this version. It distinguishes two different upgrades that were signed with the same number (§6). */
  chainId: sha256HexSchema,
  order: z.enum(['halt', 'resume']),
  /** Whether peers should also stop serving the halted version through simulation objects. Calls to that version are then refused (§4). */
  unload: z.boolean(),
  reason: z.string().max(300),
  at: z.iso.datetime()
})

/** A signed order to stop a version or to resume it (§4). */
export type HaltOrder = Readonly<z.infer<typeof haltOrderSchema>>

export interface HaltMetadata {
  readonly orders: ReadonlyMap<number, HaltOrder>
}

const prefix = 'halt/'

export function haltTargetPath(version: number): string {
  return `${prefix}${version}`
}

/** Reads the orders in a halt document. @throws TypeError if the body is not a halt document */
export function readHaltMetadata(signed: JsonObject): HaltMetadata {
  const orders = new Map<number, HaltOrder>()
  for (const [path, value] of readEmbeddedTargetValues(signed)) {
    if (!path.startsWith(prefix)) throw new TypeError(`target ${path} does not belong in a halt document`)
    const version = readVersionFromTargetPath(path, prefix)
    const order = parseTargetValue(haltOrderSchema, path, value)
    if (order.version !== version) throw new TypeError(`target ${path} is for version ${order.version}`)
    orders.set(version, order)
  }
  return { orders }
}
