import * as z from 'zod'

export const limitsSchema = z.strictObject({
  memoryMiB: z.int().min(1).optional(),
  /** The processor time, as a number of processors. 0.5 is half of one processor. */
  cpus: z.number().min(0.01).optional()
})

/** The limits of each program and each migration, including its child processes. */
export type ProgramLimits = Readonly<z.infer<typeof limitsSchema>>

/** The part of cgroups that enforces one limit. */
export type Controller = 'memory' | 'cpu'

const cpuPeriodMicroseconds = 100_000

/** Returns the text of each file that sets a limit in a cgroup. Use only the controllers whose limits are set. */
export function toCgroupFiles(
  { memoryMiB = 0, cpus = 0 }: ProgramLimits,
  hasSwap: boolean
): Record<Controller, Record<string, string>> {
  return {
    cpu: { 'cpu.max': `${Math.round(cpus * cpuPeriodMicroseconds)} ${cpuPeriodMicroseconds}` },
    memory: {
      'memory.max': `${memoryMiB * 2 ** 20}`,
      // If memory runs out, kill the whole cgroup, so that a program never continues with some workers missing.
      'memory.oom.group': '1',
      ...(hasSwap && { 'memory.swap.max': '0' })
    }
  }
}
