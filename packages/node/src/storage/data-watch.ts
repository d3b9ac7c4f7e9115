import { closeSync, existsSync, fstatSync, openSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { InstarError, messageOf } from '@instar/core'
import { assertNotRootIn, dataPaths, isDiskFull, noLinks, onDisk } from '@instar/disk'
import {
  assertNotMixed,
  dataFolderOf,
  dataFolderProblem,
  findStamp,
  identityOf,
  ContainerFiles,
  isClosed,
  isStampCurrent,
  writeStamp
} from '@instar/program'
import type { Logger } from 'pino'

export interface DataWatchInit {
  readonly stateDirectory: string
  /** Stops the service. Runs again and again while the problem lasts. */
  readonly onProblem: (problem: string) => Promise<void>
  /** Runs when `isDiskFull` has changed. */
  readonly onDiskChange: () => void
  readonly log: Pick<Logger, 'debug'>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

const lookEveryMs = 1000
/** After a crash, the peer recognizes a copy only if the copy is older than the last stamp. */
const stampEveryMs = 60_000

/** Stamps the data of a running peer, and notices when the data is missing or was replaced by a copy. */
export class DataWatch {
  /** Whether the peer's own disk was full at the last look. */
  isDiskFull = false
  readonly #init: DataWatchInit
  #timer: NodeJS.Timeout | undefined
  #looking: Promise<void> | undefined
  #stampDueMs = 0
  #count = 0
  #hadProblem = false
  /** The open data folder. It tells a folder that the service has deleted and created again from one that was moved or unmounted. */
  #descriptor: number | undefined

  constructor(init: DataWatchInit) {
    this.#init = init
  }

  async start(): Promise<void> {
    await this.look()
    this.#timer = setInterval(() => void this.look(), lookEveryMs).unref()
  }

  /** Writes the last stamp. Call it after the service has stopped. */
  async stop(): Promise<void> {
    if (this.#timer === undefined) return
    clearInterval(this.#timer)
    this.#timer = undefined
    await this.#looking
    await this.#tolerate(async () => {
      if (this.#problem() === undefined) await this.#stamp('stopped')
    })
    this.#closeFolder()
  }

  /** Returns a sentence for the operator if the service must not run on the data that is there now. */
  problem(): string | undefined {
    try {
      return this.#problem()
    } catch (thrown) {
      return `The peer cannot look at its data: ${messageOf(thrown)}.`
    }
  }

  /** Makes the next look write a stamp. */
  changed(): void {
    this.#stampDueMs = 0
  }

  /** Reports a lasting problem, or writes a stamp if one is due. Never rejects. */
  look(): Promise<void> {
    return (this.#looking ??= this.#tolerate(() => this.#look()).finally(() => (this.#looking = undefined)))
  }

  async #look(): Promise<void> {
    const { stateDirectory, onProblem, onDiskChange, now } = this.#init
    const wasFull = this.isDiskFull
    this.isDiskFull = isDiskFull(stateDirectory)
    if (this.isDiskFull !== wasFull) onDiskChange()
    const problem = this.#problem()
    // One look is not enough, because the service may be replacing its folder at that moment.
    const lasts = this.#hadProblem
    this.#hadProblem = problem !== undefined
    if (problem !== undefined && !lasts) return
    this.#closeFolder()
    if (problem !== undefined) return onProblem(problem)
    const folder = dataFolderOf(stateDirectory)
    if (existsSync(folder) && !isClosed(folder)) this.#descriptor = noLinks.on(folder, pinned => openSync(pinned, 'r'))
    if (now() >= this.#stampDueMs || !isStampCurrent(stateDirectory)) await this.#stamp('running')
  }

  #problem(): string | undefined {
    const { stateDirectory } = this.#init
    if ((findStamp(stateDirectory)?.count ?? 0) < this.#count)
      return `The state in the peer's directory ${dirname(stateDirectory)} was removed or overwritten while the peer ran: put it back, or stop the peer and restore a backup.`
    const found = statSync(dataFolderOf(stateDirectory), { throwIfNoEntry: false })
    const held = this.#descriptor === undefined ? undefined : fstatSync(this.#descriptor)
    return dataFolderProblem(
      stateDirectory,
      found && held && (held.nlink === 0 || identityOf(held) === identityOf(found))
    )
  }

  async #stamp(service: 'running' | 'stopped'): Promise<void> {
    const { stateDirectory, now } = this.#init
    // A directory without a database gets no stamp, because the operator may be about to restore it.
    if (!existsSync(join(stateDirectory, 'CURRENT'))) return
    await writeStamp(stateDirectory, service)
    this.#count = findStamp(stateDirectory)?.count ?? 0
    this.#stampDueMs = now() + stampEveryMs
  }

  #closeFolder(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor)
    this.#descriptor = undefined
  }

  /** A full disk or too many open files must not stop the service. The last stamp stays valid. */
  #tolerate(work: () => Promise<void>): Promise<void> {
    return work().catch((err: unknown) => this.#init.log.debug({ err }, 'could not stamp the data'))
  }
}

/**
 * Makes a peer use its data folder as it is now. The peer may be running.
 *
 * @param confirm gets the path of the folder. If it returns false, nothing is changed
 * @throws InstarError BadInput if there is nothing to accept, DataDirectoryDamaged if old and new files of the peer are mixed
 */
export async function acceptDataFolder(
  dataDirectory: string,
  confirm: (folder: string) => Promise<boolean>
): Promise<{ readonly folder: string; readonly restored: boolean }> {
  const { root, state, identityKey } = dataPaths(dataDirectory)
  if (!existsSync(state)) throw new InstarError('BadInput', `${root} holds no peer with a state: name one with --data.`)
  assertNotRootIn(root, identityKey)
  assertNotMixed(state)
  await new ContainerFiles(dataPaths(root)).open()
  const folder = dataFolderOf(state)
  if (dataFolderProblem(state) === undefined)
    throw new InstarError('BadInput', `The peer in ${root} uses its data as it is already: there is nothing to accept.`)
  if (!existsSync(folder))
    throw new InstarError('BadInput', `The data folder ${folder} is missing: put it back, or create it, first.`)
  const restored = await confirm(folder)
  if (restored) await onDisk(state, () => writeStamp(state, 'stopped'))
  return { folder, restored }
}
