import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { errorCodeOf, messageOf } from '@instar/formats'
import type { Logger } from 'pino'
import { findProcessEntry, killHostAndHelpers, readBootId, readCommandLine } from '@instar/sandbox'

interface ProcessIdentity {
  readonly boot: string
  /** When the process started, as `findProcessEntry` reports it. */
  readonly startTicks: string
}

/**
 * Records a peer's running host processes on disk. A host normally exits when its peer dies, but a suspended or hung host survives and
 * keeps the state locked. When the peer restarts, it uses this record to kill such orphans.
 *
 * Process ids are reused, so a process is killed only if its id, its start time and the machine's boot id all match the record. Its command
 * line must also be that of a host.
 */
export class HostPidRegistry {
  readonly #directory: string
  readonly #log: Logger

  /** @param directory - the folder for the records, which is created when the first process is recorded */
  constructor(directory: string, log: Logger) {
    this.#directory = directory
    this.#log = log
  }

  /** Records a new process. Call it before the process opens the state. */
  recordStart(pid: number): void {
    const entry = loadProcessIdentity(pid)
    if (entry === undefined) return
    try {
      mkdirSync(this.#directory, { recursive: true, mode: 0o700 })
      // This needs no fsync. If the machine crashes, its processes end too.
      writeFileSync(join(this.#directory, String(pid)), entry, { mode: 0o600 })
    } catch (thrown) {
      // Continue without the record. It is needed only if the peer is killed and the host process keeps running.
      this.#log.warn({ pid }, `could not record the host process: ${messageOf(thrown)}`)
    }
  }

  recordExit(pid: number): void {
    try {
      rmSync(join(this.#directory, String(pid)), { force: true })
    } catch (thrown) {
      this.#log.warn({ pid }, `could not record the end of a host process: ${messageOf(thrown)}`)
    }
  }
}

/** How long to wait for a killed process to exit. Slow disk I/O can delay the exit. */
const exitTimeoutMs = 10_000
const pollIntervalMs = 20

/**
 * Kills host processes left over from an earlier run of the peer, and waits for them to exit. Call it before the peer starts a host.
 *
 * @param isHost - whether a process with this command line is a host
 * @returns the ids of the killed processes
 */
export async function killOrphanedHosts(
  directory: string,
  isHost: (commandLine: readonly string[]) => boolean,
  log: Logger
): Promise<readonly number[]> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const ended: number[] = []
  for (const name of await readdir(directory)) {
    const path = join(directory, name)
    const pid = /^[1-9]\d*$/.test(name) ? Number(name) : undefined
    const recorded = await readFile(path, 'utf8')
    if (pid !== undefined && loadProcessIdentity(pid) === recorded && isHost(readCommandLine(pid))) {
      log.warn({ pid }, 'stopping a host process that is left over from an earlier start')
      await killAndWait(pid, recorded)
      ended.push(pid)
    }
    await rm(path, { force: true })
  }
  return ended
}

async function killAndWait(pid: number, recorded: string): Promise<void> {
  killHostAndHelpers(pid)
  try {
    process.kill(pid, 'SIGKILL')
  } catch (thrown) {
    if (errorCodeOf(thrown) !== 'ESRCH') throw thrown
  }
  for (let waitedMs = 0; waitedMs < exitTimeoutMs && loadProcessIdentity(pid) === recorded; waitedMs += pollIntervalMs)
    await setTimeout(pollIntervalMs)
}

/** Reads a process's identifying data. Undefined if the process does not exist or has ended. */
function loadProcessIdentity(pid: number): string | undefined {
  try {
    const found = findProcessEntry(pid)
    return found && JSON.stringify({ boot: readBootId(), startTicks: `${found.startTicks}` } satisfies ProcessIdentity)
  } catch {
    // Too many files are open. A process without a known identity is neither recorded nor killed.
    return undefined
  }
}
