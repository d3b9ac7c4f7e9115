import { closeSync, existsSync, fstatSync, openSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { InstarError, messageOf } from '@instar/formats'
import { assertNotRootInUserDirectory, dataPaths, isDiskFull, symlinkSafeFs, translateDiskErrors } from '@instar/disk'
import {
  assertNotOverwrittenByOlderCopy,
  computeFolderIdentity,
  dataFolderOf,
  findDataFolderProblem,
  findStamp,
  isFolderUnreadable,
  isStampCurrent,
  writeStamp
} from '@instar/driver/files'
import type { Logger } from 'pino'
import { type DriverOptions, loadServiceFiles } from '../plugins.js'

export interface DataFolderMonitorInit {
  readonly stateDirectory: string
  /** Stops the service. The monitor calls it at every check for as long as the problem lasts. */
  readonly onProblem: (problem: string) => Promise<void>
  /** Runs when `isDiskFull` has changed. */
  readonly onDiskChange: () => void
  readonly log: Pick<Logger, 'debug'>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const checkIntervalMs = 1000
/**
 * How often the peer writes a stamp into its data. An outdated stamp reveals that the data was replaced by an older copy. After a crash, a
 * copy that was made since the last stamp goes unnoticed.
 */
const stampIntervalMs = 60_000

/**
 * Detects when the data of a running peer is missing or was replaced by a copy. To recognise a copy, it periodically writes a stamp into
 * the data.
 */
export class DataFolderMonitor {
  /** Whether the peer's own disk was full at the last check. */
  isDiskFull = false
  readonly #init: DataFolderMonitorInit
  #timer: NodeJS.Timeout | undefined
  #runningCheck: Promise<void> | undefined
  #stampDueMs = 0
  #lastStampCount = 0
  #hadProblem = false
  /**
   * An open file descriptor of the data folder. With it, the monitor can distinguish two cases: the service has deleted and recreated the
   * folder, or the folder was moved or unmounted.
   */
  #folderDescriptor: number | undefined

  constructor(init: DataFolderMonitorInit) {
    this.#init = init
  }

  async start(): Promise<void> {
    await this.check()
    this.#timer = setInterval(() => void this.check(), checkIntervalMs).unref()
  }

  /** Stops the checks, and writes a final stamp. Call it after the service has stopped. */
  async stop(): Promise<void> {
    if (this.#timer === undefined) return
    clearInterval(this.#timer)
    this.#timer = undefined
    await this.#runningCheck
    await this.#ignoreErrors(async () => {
      if (this.#findProblemOrThrow() === undefined) await this.#writeStamp('stopped')
    })
    this.#closeFolder()
  }

  /** Returns a message for the operator if the service must not run on the current data, for example because the data folder is missing. */
  findProblem(): string | undefined {
    try {
      return this.#findProblemOrThrow()
    } catch (thrown) {
      return `The peer cannot look at its data: ${messageOf(thrown)}.`
    }
  }

  /** Makes the next check write a new stamp into the data, even if none is due. */
  requestStamp(): void {
    this.#stampDueMs = 0
  }

  /**
   * Checks the data once. A problem is reported only if the previous check also found one. If there is no problem, writes a stamp when one
   * is due. Never rejects.
   */
  check(): Promise<void> {
    return (this.#runningCheck ??= this.#ignoreErrors(() => this.#check()).finally(
      () => (this.#runningCheck = undefined)
    ))
  }

  async #check(): Promise<void> {
    const { stateDirectory, onProblem, onDiskChange, now } = this.#init
    const wasFull = this.isDiskFull
    this.isDiskFull = isDiskFull(stateDirectory)
    if (this.isDiskFull !== wasFull) onDiskChange()
    const problem = this.#findProblemOrThrow()
    // Report a problem only after two checks in a row, because the service may be in the middle of replacing its folder.
    const isRepeated = this.#hadProblem
    this.#hadProblem = problem !== undefined
    if (problem !== undefined && !isRepeated) return
    this.#closeFolder()
    if (problem !== undefined) return onProblem(problem)
    const folder = dataFolderOf(stateDirectory)
    if (existsSync(folder) && !isFolderUnreadable(folder))
      this.#folderDescriptor = symlinkSafeFs.on(folder, pinned => openSync(pinned, 'r'))
    if (now() >= this.#stampDueMs || !isStampCurrent(stateDirectory)) await this.#writeStamp('running')
  }

  #findProblemOrThrow(): string | undefined {
    const { stateDirectory } = this.#init
    if ((findStamp(stateDirectory)?.count ?? 0) < this.#lastStampCount)
      return `The state in the peer's directory ${dirname(stateDirectory)} was removed or overwritten while the peer ran: put it back, or stop the peer and restore a backup.`
    const found = statSync(dataFolderOf(stateDirectory), { throwIfNoEntry: false })
    const held = this.#folderDescriptor === undefined ? undefined : fstatSync(this.#folderDescriptor)
    return findDataFolderProblem(
      stateDirectory,
      found && held && (held.nlink === 0 || computeFolderIdentity(held) === computeFolderIdentity(found))
    )
  }

  async #writeStamp(service: 'running' | 'stopped'): Promise<void> {
    const { stateDirectory, now } = this.#init
    // Do not write a stamp into a state directory that has no database, because the operator may be about to restore a backup into that directory.
    if (!existsSync(join(stateDirectory, 'CURRENT'))) return
    await writeStamp(stateDirectory, service)
    this.#lastStampCount = findStamp(stateDirectory)?.count ?? 0
    this.#stampDueMs = now() + stampIntervalMs
  }

  #closeFolder(): void {
    if (this.#folderDescriptor !== undefined) closeSync(this.#folderDescriptor)
    this.#folderDescriptor = undefined
  }

  /**
   * Runs `work`, and logs its errors instead of throwing them. A full disk or too many open files must not stop the service. If a new stamp
   * cannot be written, the previous one stays valid.
   */
  #ignoreErrors(work: () => Promise<void>): Promise<void> {
    return work().catch((err: unknown) => this.#init.log.debug({ err }, 'could not stamp the data'))
  }
}

/**
 * Makes a peer accept its data folder as it is now, although the peer has detected that the folder was replaced. This also works while the
 * peer is running.
 *
 * @param confirm is called with the path of the folder. If it returns false, nothing is changed
 * @throws InstarError BadInput if there is nothing to accept, DataDirectoryDamaged if old and new files of the peer are mixed
 */
export async function acceptMismatchedDataFolder(
  dataDirectory: string,
  confirm: (folder: string) => Promise<boolean>,
  options: DriverOptions = {}
): Promise<{ readonly folder: string; readonly restored: boolean }> {
  const { root, state, identityKey } = dataPaths(dataDirectory)
  if (!existsSync(state)) throw new InstarError('BadInput', `${root} holds no peer with a state: name one with --data.`)
  assertNotRootInUserDirectory(root, identityKey)
  assertNotOverwrittenByOlderCopy(state)
  await (await loadServiceFiles(options, dataPaths(root))).open()
  const folder = dataFolderOf(state)
  if (findDataFolderProblem(state) === undefined)
    throw new InstarError('BadInput', `The peer in ${root} uses its data as it is already: there is nothing to accept.`)
  if (!existsSync(folder))
    throw new InstarError('BadInput', `The data folder ${folder} is missing: put it back, or create it, first.`)
  const restored = await confirm(folder)
  if (restored) await translateDiskErrors(state, () => writeStamp(state, 'stopped'))
  return { folder, restored }
}
