import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readBootId } from './process-table.js'
import type { ProcessTreeRoot } from './process-tree.js'

interface RecordedCommand extends ProcessTreeRoot {
  /** How long the command may take to save its data after SIGTERM. */
  readonly stopMs?: number | undefined
}

/**
 * Records running programs and migrations on disk, so that a peer can stop them after its own crash.
 *
 * Each record is an empty file whose name holds the data. Such a record cannot be half written, and needs no data block on a full disk. No
 * fsync is needed: if the machine crashes, the processes die too.
 */
export class RunningCommandRegistry {
  readonly #directory: string

  constructor(directory: string) {
    this.#directory = directory
  }

  /** Records a command before its process starts. */
  add(id: string): void {
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 })
    writeFileSync(this.#pathOf({ id }), '', { mode: 0o600 })
  }

  recordStart(root: RecordedCommand): void {
    renameSync(this.#pathOf({ id: root.id }), this.#pathOf(root))
  }

  remove(id: string): void {
    for (const name of this.#names()) if (name.startsWith(id)) rmSync(join(this.#directory, name), { force: true })
  }

  /** Returns the commands that may still run. */
  list(): RecordedCommand[] {
    return this.#names().flatMap(name => {
      const [, id, owner, pid, startTicks, stopMs] = /^([0-9a-f]{32})_([^_]+)(?:_(\d+)_(\d+)_(\d+))?$/.exec(name) ?? []
      if (id === undefined || owner !== this.#ownerId()) return []
      return pid === undefined
        ? { id }
        : { id, pid: Number(pid), startTicks: Number(startTicks), stopMs: Number(stopMs) }
    })
  }

  clear(): void {
    rmSync(this.#directory, { recursive: true, force: true })
  }

  #names(): string[] {
    return existsSync(this.#directory) ? readdirSync(this.#directory) : []
  }

  #pathOf({ id, pid, startTicks, stopMs = 0 }: RecordedCommand): string {
    return join(
      this.#directory,
      [id, this.#ownerId(), ...(startTicks === undefined ? [] : [pid, startTicks, stopMs])].join('_')
    )
  }

  /**
   * Returns an id that is unique to this folder and the machine's current boot. If a data directory is copied, a peer that runs on the copy
   * has a different id, and so does not kill the original peer's programs.
   */
  #ownerId(): string {
    const { dev, ino } = statSync(this.#directory, { bigint: true })
    return `${readBootId()}.${dev}.${ino}`
  }
}
