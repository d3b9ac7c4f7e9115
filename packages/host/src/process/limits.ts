import { defined } from '@instar/core'
import * as z from 'zod'

export const limitsSchema = z.strictObject({
  memoryMiB: z.int().min(1).optional(),
  /** The processor time, as a number of processors. 0.5 is half of one processor. */
  cpus: z.number().min(0.01).optional()
})

/** The limits of each program and each migration, including its child processes. */
export type ProgramLimits = Readonly<z.infer<typeof limitsSchema>>

/** Merges the limits given at startup into the stored limits. `false` removes a limit. Returns undefined if there is nothing to store. */
export function mergeLimits(
  stored: ProgramLimits | undefined,
  given: Partial<Record<keyof ProgramLimits, number | false>> = {}
): ProgramLimits | undefined {
  const merged = (name: keyof ProgramLimits) => (given[name] === false ? undefined : (given[name] ?? stored?.[name]))
  return Object.keys(given).length === 0 ? stored : defined({ memoryMiB: merged('memoryMiB'), cpus: merged('cpus') })
}
