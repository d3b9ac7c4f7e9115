// Decides in which cgroup a command runs, and with which limits. The file cgroups.ts creates these cgroups:
//
//   instar.service/peer                          the peer and its hosts, without limits
//   instar.service/commands                      the unit's TasksMax, less the peer's share
//   instar.service/commands/live/shared          all commands without limits
//   instar.service/commands/live/<group>         one migration, or all processes of one program, with the operator's limits
//   instar.service/commands/live/<group>/<leaf>  one command, with the limits of its container
//   instar.service/commands/rehearsal/…          the same, with half of the tasks

import type { ContainerDeclaration } from '@instar/formats'
import * as z from 'zod'

export const cgroupLimitsSchema = z.strictObject({
  memoryMiB: z.int().min(1).optional(),
  /** The processor time, as a number of processors. 0.5 is half of one processor. */
  cpus: z.number().min(0.01).optional()
})

/** The limits of each program and each migration, including its child processes. */
export type ProgramLimits = Readonly<z.infer<typeof cgroupLimitsSchema>>

/** The limits of one container, including its checks and the operator's commands in it. */
type ContainerLimits = NonNullable<ContainerDeclaration['limits']>

/** A cgroup controller. Each controller enforces one kind of limit. */
export type CgroupController = 'memory' | 'cpu' | 'pids'

/** The contents of a cgroup's limit files, by file name. Each name begins with the name of its controller, as in `memory.max`. */
type CgroupFiles = Readonly<Record<string, string>>

/** Describes the cgroup that a command needs: its position in the tree, and its limits. */
export interface CgroupRequest {
  readonly isRehearsal: boolean
  readonly group: string
  readonly leaf: string
  readonly ofProgram: ProgramLimits
  readonly ofContainer: ContainerLimits
}

/** The task limit and the peer's current task count. A task is a process or a thread. */
interface TaskCounts {
  /** The `TasksMax` setting of the peer's systemd unit, or Infinity. */
  readonly max: number
  readonly ofPeer: number
}

const cpuPeriodMicroseconds = 100_000
/**
 * How many tasks (processes and threads) are reserved for the peer, on top of those that it already runs. Even so, commands may use at
 * least half of the systemd unit's `TasksMax`.
 */
const peerReservedTasks = 256
/**
 * Each command in a container runs under three wrapper processes: bubblewrap, nsenter and crun. These must not count against the
 * container's `pids_limit`.
 */
const wrappersPerCommand = 3
/** The highest `pids.max` that Linux accepts. */
const tasksMax = 2 ** 22

/** Whether the operator or the authors have set a limit. */
export function hasCgroupLimits({ ofProgram, ofContainer }: CgroupRequest): boolean {
  return [ofProgram, ofContainer].some(limits => Object.values(limits).some(each => each !== undefined))
}

/**
 * Lists the nested cgroups from the systemd unit's cgroup down to the command's, each with its limit files.
 * @param commandCount how many commands run in the innermost cgroup
 */
export function planCgroups(
  request: CgroupRequest,
  tasks: TaskCounts,
  commandCount: number
): Array<{ readonly name: string; readonly files: CgroupFiles }> {
  const { isRehearsal, group, leaf, ofProgram, ofContainer } = request
  // Reserve tasks for the peer, so that it can still roll back a release that leaks processes (R27).
  const share = Math.max(tasks.max / 2, tasks.max - tasks.ofPeer - peerReservedTasks)
  const own = [
    { name: group, files: toProgramLimitFiles(ofProgram) },
    { name: leaf, files: toContainerLimitFiles(ofContainer, commandCount) }
  ]
  return [
    { name: 'commands', files: toTaskFiles(share) },
    isRehearsal ? { name: 'rehearsal', files: toTaskFiles(share / 2) } : { name: 'live', files: {} },
    ...(hasCgroupLimits(request) ? own : [{ name: 'shared', files: {} }])
  ]
}

function toProgramLimitFiles({ memoryMiB, cpus }: ProgramLimits): CgroupFiles {
  if (memoryMiB === undefined) return toCpuFiles(cpus)
  // If memory runs out, kill the whole cgroup, so that a program never continues with some workers missing.
  return {
    ...toCpuFiles(cpus),
    'memory.max': `${memoryMiB * 2 ** 20}`,
    'memory.oom.group': '1',
    'memory.swap.max': '0'
  }
}

function toContainerLimitFiles(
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
