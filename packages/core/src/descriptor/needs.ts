import * as z from 'zod'
import { isAtLeast } from './runtime.js'

/** Matches a minimum Node release, such as `>=22`, `>=22.12` or `>=22.12.0`. */
const nodePattern = /^>=\d{1,5}(?:\.\d{1,5}){0,2}$/

/** What a class upgrade needs from a machine, according to its author. */
export const needsSchema = z.strictObject({
  /** The free disk space required in the data directory. Set it only if the upgrade needs more space than the state occupies. */
  diskBytes: z.int().min(0).optional(),
  /** The free memory required to start an additional host process. */
  memoryMiB: z
    .int()
    .min(0)
    .max(1024 * 1024)
    .optional(),
  /** The longest pause of calls that the author allows. Set it only if the upgrade takes longer than a peer can hold calls. */
  pauseMs: z.int().min(0).optional(),
  /** The supported platforms in Node's notation, for example `linux-x64`. If omitted, every platform is supported. */
  platforms: z
    .array(z.string().regex(/^[a-z0-9]{1,20}-[a-z0-9]{1,20}$/))
    .min(1)
    .max(32)
    .optional(),
  /** The configuration values without which the class does not start. The build finds them, and the plan of a release shows them. */
  config: z.array(z.string().min(1).max(200)).min(1).max(256).optional(),
  /** The releases of Node that can run the upgrade, for example `>=22.12`. */
  node: z.string().regex(nodePattern).optional()
})

/** What a class upgrade needs from a machine. */
export type Needs = Readonly<z.infer<typeof needsSchema>>

/** Whether a release of Node is new enough. Pre-release tags are ignored. */
export function canRunOn(node: string, needed: string): boolean {
  return isAtLeast(node, /^>=([\d.]+)$/.exec(needed)?.[1]?.split('.').map(Number))
}
