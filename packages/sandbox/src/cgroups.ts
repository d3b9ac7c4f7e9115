// Limits the memory and processor time of programs and migrations, using cgroups v2.
//
// The peer changes only the cgroup that it was started in, and only if that cgroup contains no other process. That is the case in a systemd
// unit with `Delegate=yes`. The kernel allows processes only in leaf cgroups, so the peer first moves itself into a child cgroup:
//
//   instar.service/peer            the peer and its hosts, without limits
//   instar.service/command-<id>    one migration, or all processes of one program, with the limits

import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorCodeOf, messageOf } from '@instar/core'
import { toCgroupFiles, type Controller, type ProgramLimits } from './limits.js'
import { findProcess, readProc } from './process-table.js'

export class Cgroups {
  /** For each configured limit that could not be enforced, the reason why. */
  readonly failures = new Map<Controller, string>()
  readonly #limits: ProgramLimits
  readonly #enabled: Controller[] = []
  #base = ''

  /** Prepares the peer's cgroup. Changes nothing if no limit is set. Never throws: see `failures`. */
  constructor(limits: ProgramLimits) {
    this.#limits = limits
    if (limits.memoryMiB !== undefined) this.#attempt('memory', () => this.#enable('memory'))
    if (limits.cpus !== undefined) this.#attempt('cpu', () => this.#enable('cpu'))
  }

  /** Puts the processes of a command under the limits. Never throws: see `failures`. */
  limit(id: string, members: () => readonly number[]): void {
    const folder = this.#folderOf(id)
    const moved = new Set<number>()
    for (const controller of this.#enabled)
      this.#attempt(controller, () => {
        mkdirSync(folder, { recursive: true })
        this.#setLimit(folder, controller)
        // Node cannot spawn a process directly into a cgroup, so move it there afterwards. Repeat to catch children forked in the meantime.
        for (let round = 0; round < 3; round++)
          for (const pid of members().filter(each => !moved.has(each))) {
            move(pid, folder)
            moved.add(pid)
          }
      })
  }

  /** Whether the kernel has killed the command for lack of memory. */
  ranOutOfMemory(id: string): boolean {
    const events = join(this.#folderOf(id), 'memory.events')
    return (
      this.#enabled.includes('memory') && existsSync(events) && /^oom_kill [1-9]/m.test(readFileSync(events, 'utf8'))
    )
  }

  /** Removes the cgroups of all commands that have ended. */
  removeEmpty(inUse: (id: string) => boolean): void {
    if (this.#enabled.length === 0) return
    for (const name of readdirSync(this.#base)) {
      const [, id] = /^command-(\w+)$/.exec(name) ?? []
      if (id !== undefined && !inUse(id)) rmdirSync(this.#folderOf(id))
    }
  }

  #enable(controller: Controller): void {
    const base = (this.#base = ownCgroup().replace(/\/peer$/, ''))
    if (!wordsIn(join(base, 'cgroup.controllers')).includes(controller))
      throw new Error(`the cgroup of the peer has no ${controller} controller of version 2`)
    const pids = wordsIn(join(base, 'cgroup.procs')).map(Number)
    if (!pids.every(isOfPeer)) throw new Error('the peer shares its cgroup with other processes')
    mkdirSync(join(base, 'peer'), { recursive: true })
    for (const pid of pids) move(pid, join(base, 'peer'))
    writeFileSync(join(base, 'cgroup.subtree_control'), `+${controller}`)
    this.#enabled.push(controller)
  }

  #setLimit(folder: string, controller: Controller): void {
    const files = toCgroupFiles(this.#limits, existsSync(join(folder, 'memory.swap.max')))[controller]
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  }

  #attempt(controller: Controller, work: () => void): void {
    try {
      work()
    } catch (thrown) {
      const isDenied = ['EACCES', 'EPERM', 'EROFS'].includes(errorCodeOf(thrown))
      this.failures.set(controller, isDenied ? 'the peer may not change its cgroup' : messageOf(thrown))
    }
  }

  #folderOf(id: string): string {
    return join(this.#base, `command-${id}`)
  }
}

/** The peer's launcher is no obstacle either, and neither is a process that has just ended. */
function isOfPeer(pid: number): boolean {
  const parent = findProcess(pid)?.parent
  const isLauncher = pid === process.ppid && String(pid) === process.env['INSTAR_LAUNCHER']
  return pid === process.pid || isLauncher || (pid > 1 && (parent === undefined || isOfPeer(parent)))
}

function ownCgroup(): string {
  const [, mount] = /^\S+ (\S+) cgroup2 /m.exec(readProc('self/mounts')) ?? []
  const [, path] = /^0::(.*)$/m.exec(readProc('self/cgroup')) ?? []
  if (mount === undefined || path === undefined) throw new Error('this machine has no cgroups of version 2')
  return join(mount, path)
}

function move(pid: number, folder: string): void {
  try {
    writeFileSync(join(folder, 'cgroup.procs'), String(pid))
  } catch (thrown) {
    if (errorCodeOf(thrown) !== 'ESRCH') throw thrown
  }
}

function wordsIn(file: string): string[] {
  return readFileSync(file, 'utf8').match(/\S+/g) ?? []
}
