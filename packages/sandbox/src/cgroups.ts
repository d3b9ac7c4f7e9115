// Limits the memory, the processor time and the tasks of commands, using cgroups v2. The file limits.ts shows the tree of cgroups.
//
// The peer changes only the cgroup that it was started in, and only if that cgroup contains no other process. That is the case in a systemd
// unit with `Delegate=yes`. The kernel allows processes only in leaf cgroups, so the peer first moves itself into a child cgroup.
//
// Node cannot spawn a process directly into a cgroup, and a move can wait for the kernel for many milliseconds. So the peer waits for the
// move only if the command has limits. Other commands are moved in the background while they start, so their move does not delay callers.

import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { errorCodeOf, messageOf } from '@instar/formats'
import {
  hasCgroupLimits,
  planCgroups,
  type CgroupController,
  type CgroupRequest,
  type ProgramLimits
} from './limits.js'
import { findProcessEntry, readProc } from './process-table.js'
import type { ServiceCommand } from './service-command.js'

/** The cgroup of one command. */
interface CommandCgroup {
  /** The cgroup's position and limits. All commands in one container share the same request object. */
  readonly request: CgroupRequest
  readonly folder: string
  readonly sinceMs: number
  /** The cgroup's out-of-memory counters from before the command started. */
  readonly earlier: ReturnType<typeof countMemoryEvents>
}

interface PlacedCommand extends Pick<ServiceCommand, 'reach'> {
  readonly group: string
  readonly isCheck: boolean
  /** Set if this command starts inside a running container: the id of the command that runs that container. */
  readonly insideId: string | undefined
}

const controllers: readonly CgroupController[] = ['pids', 'memory', 'cpu']
/** The most rounds of moving processes into a cgroup. Each round moves the children that were forked during the previous round. */
const moveRoundsMax = 8
/** A container that is younger than this is treated as still starting. During that time, callers may be waiting for its readiness checks. */
const containerStartupMs = 60_000

/** The cgroups of one peer's commands. */
export class Cgroups {
  /** For each controller whose limits cannot be enforced, the reason why. */
  readonly failures = new Map<CgroupController, string>()
  readonly #limits: ProgramLimits
  readonly #usable: CgroupController[] = []
  readonly #placed = new Map<string, CommandCgroup>()
  #mount = ''
  #base = ''

  /** Prepares the peer's cgroup. Never throws, but records errors in `failures`. */
  constructor(limits: ProgramLimits) {
    this.#limits = limits
    this.#attempt(controllers, () => this.#prepare())
  }

  /**
   * Creates the cgroup of a command that is about to start. Never throws, but records errors in `failures`.
   * @returns the cgroup if the command must enter it by itself. If the result is undefined, call `moveInto` after the start
   */
  add(id: string, { group, reach, isCheck, insideId = '' }: PlacedCommand): ServiceCommand['cgroup'] {
    if (this.#usable.length === 0) return undefined
    const outer = this.#placed.get(insideId)
    const request = outer?.request ?? {
      group,
      leaf: randomBytes(4).toString('hex'),
      isRehearsal: reach?.isRehearsal === true,
      ofProgram: this.#limits,
      ofContainer: reach?.container?.limits ?? {}
    }
    const sinceMs = performance.now()
    // Moving a process into a cgroup is slow, so skip the move for a check command without limits. This is safe, because a check's
    // processes exit with the check. In a container, however, they can slowly pile up as zombies. So once a container has finished
    // starting, its checks are moved too.
    if (isCheck && !hasCgroupLimits(request) && sinceMs - (outer?.sinceMs ?? sinceMs) < containerStartupMs)
      return undefined
    return this.#attempt(controllers, () => {
      const folder = this.#apply(request, this.#countCommands(request) + 1)
      this.#placed.set(id, { request, folder, sinceMs, earlier: countMemoryEvents(folder) })
      const entersItself = outer !== undefined || (reach?.container !== undefined && hasCgroupLimits(request))
      return entersItself ? { folder, mount: this.#mount } : undefined
    })
  }

  /**
   * Moves the processes of a command into its cgroup. If the command has limits, the move is synchronous. Never rejects, but records errors
   * in `failures`.
   */
  async moveInto(id: string, pid: number, members: () => readonly number[]): Promise<void> {
    const { request, folder = '' } = this.#placed.get(id) ?? {}
    if (request === undefined) return
    const moved = new Set<number>()
    try {
      for (let round = 0, left = [pid]; round < moveRoundsMax && left.length > 0; round++) {
        for (const each of left) {
          if (hasCgroupLimits(request)) moveProcess(each, folder)
          else await writeFile(join(folder, 'cgroup.procs'), String(each)).catch(ignoreExitedProcess)
          moved.add(each)
        }
        left = members().filter(each => !moved.has(each))
      }
    } catch (thrown) {
      // Record the failure only if the command has limits. Without limits, the peer's status has no unenforced limit to report, and the
      // next start retries the move into the cgroup.
      if (hasCgroupLimits(request)) this.#fail(controllers, thrown)
    }
  }

  /** Returns the memory limit in MiB, if the kernel has killed a process in the command's cgroup for lack of memory. */
  findExceededMemoryMiB(id: string): number | undefined {
    const placed = this.#placed.get(id)
    if (placed === undefined) return undefined
    const { kills, shortagesOfGroup } = countMemoryEvents(placed.folder)
    if (kills === placed.earlier.kills) return undefined
    const { memoryBytes } = placed.request.ofContainer
    const isOwn = memoryBytes !== undefined && shortagesOfGroup === placed.earlier.shortagesOfGroup
    return isOwn ? Math.round(memoryBytes / 2 ** 20) : this.#limits.memoryMiB
  }

  /** Deletes the entry of a command that has exited, and removes the cgroups that no command uses. */
  remove(id: string): void {
    const placed = this.#placed.get(id)
    this.#placed.delete(id)
    if (placed === undefined || !hasCgroupLimits(placed.request)) return
    const commandCount = this.#countCommands(placed.request)
    if (commandCount > 0) this.#apply(placed.request, commandCount)
    else this.#removeUnused(dirname(dirname(placed.folder)))
  }

  #prepare(): void {
    const [mount, path] = findOwnCgroup()
    const base = join(mount, path).replace(/\/peer$/, '')
    const offered = readFileTokens(join(base, 'cgroup.controllers'))
    const usable = controllers.filter(each => offered.includes(each))
    if (usable.length === 0) throw new Error('the cgroup of the peer has no controllers of version 2')
    for (const each of controllers)
      if (!usable.includes(each))
        this.failures.set(each, `the cgroup of the peer has no ${each} controller of version 2`)
    const listProcesses = () => readFileTokens(join(base, 'cgroup.procs')).map(Number)
    if (!listProcesses().every(isPeerProcess)) throw new Error('the peer shares its cgroup with other processes')
    if (!existsSync(join(base, 'peer'))) mkdirSync(join(base, 'peer'))
    for (let round = 0; round < moveRoundsMax; round++)
      for (const pid of listProcesses()) moveProcess(pid, join(base, 'peer'))
    if (usable.includes('pids')) enableController('pids', base)
    this.#mount = mount
    this.#base = base
    this.#usable.push(...usable)
  }

  /** Creates the cgroups of a request, and sets their limits. Returns the innermost one. */
  #apply(request: CgroupRequest, commandCount: number): string {
    const loadCount = (file: string): number => Number(readFileOrEmpty(join(this.#base, file)))
    const tasks = { max: loadCount('pids.max') || Infinity, ofPeer: loadCount('peer/pids.current') }
    const parents: string[] = []
    let folder = this.#base
    for (const { name, files } of planCgroups(request, tasks, commandCount)) {
      parents.push(folder)
      folder = join(folder, name)
      if (!existsSync(folder)) mkdirSync(folder)
      for (const [file, text] of Object.entries(files)) {
        const [controller, path] = [this.#usable.find(each => file.startsWith(each)), join(folder, file)]
        if (controller === undefined) continue
        this.#attempt([controller], () => {
          if (!existsSync(path)) for (const parent of parents) enableController(controller, parent)
          // This file is missing if the kernel has no swap accounting.
          if (file === 'memory.swap.max' && !existsSync(path)) return
          // Write only a changed value, because each write to `cpu.max` resets the CPU quota of the current period.
          if (readFileOrEmpty(path).trim() !== text) writeFileSync(path, text)
        })
      }
    }
    return folder
  }

  #countCommands(request: CgroupRequest): number {
    return [...this.#placed.values()].filter(each => each.request === request).length
  }

  #removeUnused(parent: string): void {
    for (const entry of readdirSync(parent, { withFileTypes: true }).filter(each => each.isDirectory())) {
      const folder = join(parent, entry.name)
      this.#removeUnused(folder)
      const isUsed = [...this.#placed.values()].some(each => each.folder.startsWith(folder))
      // A cgroup whose last process is still exiting cannot be removed yet, so a later call removes it.
      if (!isUsed && readFileOrEmpty(join(folder, 'cgroup.events')).includes('populated 0')) rmdirSync(folder)
    }
  }

  #attempt<T>(affected: readonly CgroupController[], work: () => T): T | undefined {
    try {
      return work()
    } catch (thrown) {
      this.#fail(affected, thrown)
      return undefined
    }
  }

  #fail(affected: readonly CgroupController[], thrown: unknown): void {
    const isDenied = ['EACCES', 'EPERM', 'EROFS'].includes(errorCodeOf(thrown))
    for (const each of affected)
      this.failures.set(each, isDenied ? 'the peer may not change its cgroup' : messageOf(thrown))
  }
}

/** Whether a process is the peer, the peer's launcher, or one of their descendants. A process that has just exited also counts. */
function isPeerProcess(pid: number): boolean {
  const parent = findProcessEntry(pid)?.parent
  const isLauncher = pid === process.ppid && String(pid) === process.env['INSTAR_LAUNCHER']
  return pid === process.pid || isLauncher || (pid > 1 && (parent === undefined || isPeerProcess(parent)))
}

function findOwnCgroup(): [mount: string, path: string] {
  const [, mount] = /^\S+ (\S+) cgroup2 /m.exec(readProc('self/mounts')) ?? []
  const [, path] = /^0::(.*)$/m.exec(readProc('self/cgroup')) ?? []
  if (mount === undefined || path === undefined) throw new Error('this machine has no cgroups of version 2')
  return [mount, path]
}

function enableController(controller: CgroupController, parent: string): void {
  writeFileSync(join(parent, 'cgroup.subtree_control'), `+${controller}`)
}

function moveProcess(pid: number, folder: string): void {
  try {
    writeFileSync(join(folder, 'cgroup.procs'), String(pid))
  } catch (thrown) {
    ignoreExitedProcess(thrown)
  }
}

function ignoreExitedProcess(thrown: unknown): void {
  if (errorCodeOf(thrown) !== 'ESRCH') throw thrown
}

/** Counts the OOM kills in a command's cgroup, and how often the parent cgroup has exceeded the operator's memory limit. */
function countMemoryEvents(folder: string) {
  const count = (file: string, line: RegExp): number => Number(line.exec(readFileOrEmpty(join(folder, file)))?.[1] ?? 0)
  return {
    kills: count('memory.events', /^oom_kill (\d+)/m),
    shortagesOfGroup: count('../memory.events.local', /^oom (\d+)/m)
  }
}

/** Returns an empty string for a missing file, because a cgroup has only the files of its enabled controllers. */
function readFileOrEmpty(file: string): string {
  return existsSync(file) ? readFileSync(file, 'utf8') : ''
}

function readFileTokens(file: string): string[] {
  return readFileSync(file, 'utf8').match(/\S+/g) ?? []
}
