// Decides in which cgroup a command runs, and with which limits. The file cgroups.ts creates these cgroups:
//
//   instar.service/peer                          the peer and its hosts, without limits
//   instar.service/commands                      the unit's TasksMax, less the peer's share
//   instar.service/commands/live/shared          all commands without limits
//   instar.service/commands/live/<group>         one migration, or all processes of one program, with the operator's limits
//   instar.service/commands/live/<group>/<leaf>  one command, with the limits of its container
//   instar.service/commands/rehearsal/…          the same, with half of the tasks

import type { Container } from '@instar/core'
import * as z from 'zod'

export const limitsSchema = z.strictObject({
  memoryMiB: z.int().min(1).optional(),
  /** The processor time, as a number of processors. 0.5 is half of one processor. */
  cpus: z.number().min(0.01).optional()
})

/** The limits of each program and each migration, including its child processes. */
export type ProgramLimits = Readonly<z.infer<typeof limitsSchema>>

/** The limits of one container, including its checks and the operator's commands in it. */
type ContainerLimits = NonNullable<Container['limits']>

/** The part of cgroups that enforces one limit. */
export type Controller = 'memory' | 'cpu' | 'pids'

/** The text of each file that sets a limit in a cgroup. The name of a file begins with its controller. */
type CgroupFiles = Readonly<Record<string, string>>

/** Describes the commands in one cgroup. */
export interface CgroupRequest {
  readonly isRehearsal: boolean
  readonly group: string
  readonly leaf: string
  readonly ofProgram: ProgramLimits
  readonly ofContainer: ContainerLimits
}

/** The numbers of tasks, which are processes and threads. */
interface Tasks {
  /** The unit's TasksMax, or Infinity. */
  readonly max: number
  readonly ofPeer: number
}

const cpuPeriodMicroseconds = 100_000
/** The peer keeps room for this many further tasks, but commands get at least half of the unit's. */
const spareTasks = 256
/** Bubblewrap, nsenter and crun stand before each command of a container. They must not use up its `pids_limit`. */
const wrappersPerCommand = 3
/** Linux refuses a higher limit. */
const tasksMax = 2 ** 22

/** Whether the operator or the authors have set a limit. */
export function hasLimits({ ofProgram, ofContainer }: CgroupRequest): boolean {
  return [ofProgram, ofContainer].some(limits => Object.values(limits).some(each => each !== undefined))
}

/** Lists the cgroups from the unit's down to that of a command. @param commandCount how many commands run in the last one */
export function planCgroups(
  request: CgroupRequest,
  tasks: Tasks,
  commandCount: number
): Array<{ readonly name: string; readonly files: CgroupFiles }> {
  const { isRehearsal, group, leaf, ofProgram, ofContainer } = request
  // A release that leaks processes must leave the peer enough to roll it back (R27).
  const share = Math.max(tasks.max / 2, tasks.max - tasks.ofPeer - spareTasks)
  const own = [
    { name: group, files: toProgramFiles(ofProgram) },
    { name: leaf, files: toContainerFiles(ofContainer, commandCount) }
  ]
  return [
    { name: 'commands', files: toTaskFiles(share) },
    isRehearsal ? { name: 'rehearsal', files: toTaskFiles(share / 2) } : { name: 'live', files: {} },
    ...(hasLimits(request) ? own : [{ name: 'shared', files: {} }])
  ]
}

function toProgramFiles({ memoryMiB, cpus }: ProgramLimits): CgroupFiles {
  if (memoryMiB === undefined) return toCpuFiles(cpus)
  // If memory runs out, kill the whole cgroup, so that a program never continues with some workers missing.
  return {
    ...toCpuFiles(cpus),
    'memory.max': `${memoryMiB * 2 ** 20}`,
    'memory.oom.group': '1',
    'memory.swap.max': '0'
  }
}

function toContainerFiles(
  { memoryBytes, milliCpus, pids = Infinity }: ContainerLimits,
  commandCount: number
): CgroupFiles {
  return {
    ...toCpuFiles(milliCpus && milliCpus / 1000),
    ...toTaskFiles(pids + commandCount * wrappersPerCommand),
    // As under Docker, a container gets as much swap as memory, and Linux kills only its largest process.
    ...(memoryBytes !== undefined && { 'memory.max': `${memoryBytes}`, 'memory.swap.max': `${memoryBytes}` })
  }
}

function toCpuFiles(cpus: number | undefined): CgroupFiles {
  return cpus === undefined ? {} : { 'cpu.max': `${Math.round(cpus * cpuPeriodMicroseconds)} ${cpuPeriodMicroseconds}` }
}

function toTaskFiles(count: number): CgroupFiles {
  return { 'pids.max': count > tasksMax ? 'max' : `${Math.floor(count)}` }
}
