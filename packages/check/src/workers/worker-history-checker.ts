import { mkdir, rm } from 'node:fs/promises'
import { dirname } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { InstarError } from '@instar/formats'
import { describeUnexpectedEnd, forkSupervised, listModuleLookupPaths } from '@instar/sandbox/confinement'
import { resolveRealPath } from '@instar/simulator-runtime/internal'
import {
  formatGeneratedTestId,
  type CheckSummary,
  type GeneratedTest,
  type GeneratedTestResult,
  type HistoryChecker
} from '../history-checker.js'
import type { CheckFailure } from '../report.js'

/** The folder of this package, which a worker may read. */
export const ownPackage = fileURLToPath(new URL('../..', import.meta.url))
/** Always start the worker from the built file. Node cannot run the TypeScript sources, because their imports name `.js` files. */
const workerModule = fileURLToPath(new URL('../../dist/workers/worker.js', import.meta.url))

/** Returns the URLs of the modules' real paths, because the restricted process cannot follow symbolic links. */
export function toModuleUrls(
  versions: ReadonlyArray<string | URL>,
  specifications: ReadonlyArray<string | URL>
): CheckModuleUrls {
  const address = (each: string | URL): string =>
    pathToFileURL(resolveRealPath(each instanceof URL || each.startsWith('file:') ? fileURLToPath(each) : each)).href
  return { versions: versions.map(address), specifications: specifications.map(address) }
}

/** Returns the paths that the author's modules are allowed to read: the modules' own folders, and the installed packages. */
export function listReadablePaths({ versions, specifications }: CheckModuleUrls): readonly string[] {
  const folders = new Set([...versions, ...specifications].map(each => dirname(fileURLToPath(each))))
  return [...folders].flatMap(folder => [folder, ...listModuleLookupPaths(folder)])
}

/**
 * Runs generated tests in a confined process. If that process hangs or ends, a new one retries the request once. After that, the request
 * throws InstarError `HostFailed`.
 */
export class WorkerHistoryChecker implements HistoryChecker {
  summary!: CheckSummary
  readonly #init: CheckWorkerInit
  readonly #attempts = new Set<string>()
  #worker: ReturnType<typeof forkSupervised> | undefined
  /** Resolves with the worker's reply to the last message. Callers must wait for it before they send the next request. */
  #pendingReply: PromiseWithResolvers<unknown> | undefined
  #isClosed = false

  private constructor(init: CheckWorkerInit) {
    this.#init = init
  }

  /** Starts a restricted process that checks modules. @throws TypeError if the modules cannot be checked */
  static async start(init: CheckWorkerInit): Promise<WorkerHistoryChecker> {
    const examiner = new WorkerHistoryChecker(init)
    try {
      await examiner.#request()
      return examiner
    } catch (error) {
      await examiner.close()
      throw error
    }
  }

  async examine(unit: GeneratedTest): Promise<GeneratedTestResult> {
    return (await this.#request({ what: 'examine', unit })) as GeneratedTestResult
  }

  async explain(unit: GeneratedTest): Promise<CheckFailure | undefined> {
    return (await this.#request({ what: 'explain', unit })) as CheckFailure | undefined
  }

  attempts(): readonly string[] {
    return [...this.#attempts]
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#kill()
  }

  /** Starts the process if necessary, and sends a request if there is one. */
  async #request(request?: CheckWorkerRequest, isRetry = false): Promise<unknown> {
    try {
      if (this.#worker === undefined) await this.#fork()
      return request && (await this.#send(request))
    } catch (error) {
      if (!(error instanceof WorkerEndedError)) throw error
      await this.#kill()
      if (!isRetry) return this.#request(request, true)
      const place = request === undefined ? '' : ` in history ${this.#init.seed}:${formatGeneratedTestId(request.unit)}`
      throw new InstarError('HostFailed', `The check has no verdict${place}, because ${error.message}`)
    }
  }

  async #fork(): Promise<void> {
    const { modules, folder } = this.#init
    // An earlier process may have left its states behind. Node grants access only to an existing folder.
    await rm(folder, { recursive: true, force: true })
    await mkdir(folder, { recursive: true })
    if (this.#isClosed) throw new Error('The check was stopped.')
    this.#worker = forkSupervised({
      module: workerModule,
      package: ownPackage,
      read: listReadablePaths(modules),
      write: folder,
      isIdle: () => this.#pendingReply === undefined,
      onMessage: message => this.#onMessage(message as CheckWorkerMessage)
    })
    void this.#worker.ended.then(end => {
      const { cause, remedy } = describeUnexpectedEnd(end)
      this.#fail(`${cause}. ${remedy}`)
    })
    this.summary = (await this.#send(this.#init)) as CheckSummary
  }

  async #kill(): Promise<void> {
    // Kill the process without closing its databases, because they are deleted anyway.
    this.#worker?.process.kill('SIGKILL')
    await this.#worker?.ended
    this.#worker = undefined
  }

  async #send(message: CheckWorkerInit | CheckWorkerRequest): Promise<unknown> {
    const { promise } = (this.#pendingReply = Promise.withResolvers())
    this.#worker?.process.send(message, error => {
      // The process may have ended while it was idle. If it is ending now, `ended` gives the better reason first.
      if (error !== null) void this.#worker?.ended.then(() => this.#fail('its process ended between two histories.'))
    })
    return promise.finally(() => (this.#pendingReply = undefined))
  }

  #onMessage({ reply, attempts }: CheckWorkerMessage): void {
    for (const each of attempts) this.#attempts.add(each)
    if ('error' in reply) this.#pendingReply?.reject(new Error(reply.error))
    else if ('unusable' in reply) this.#pendingReply?.reject(new TypeError(reply.unusable))
    else if ('uncaught' in reply) this.#fail(`the code threw outside of a call: ${reply.uncaught}.`)
    else this.#pendingReply?.resolve(reply.answer)
  }

  #fail(cause: string): void {
    this.#pendingReply?.reject(new WorkerEndedError(cause))
  }
}

/** The process of a worker has hung or ended. The message follows the word "because". */
class WorkerEndedError extends Error {}

export interface CheckModuleUrls {
  readonly versions: readonly string[]
  readonly specifications: readonly string[]
}

/** The first message to a worker, which is a process that runs generated tests. */
export interface CheckWorkerInit {
  readonly modules: CheckModuleUrls
  readonly seed: number
  /** The folder in which the worker creates the states. */
  readonly folder: string
}

export type CheckWorkerRequest = { readonly what: 'examine' | 'explain'; readonly unit: GeneratedTest }

/** A worker's reply. The worker first replies to its {@link CheckWorkerInit}, and then to one request at a time. */
export type CheckWorkerReply =
  | { readonly answer: CheckSummary | GeneratedTestResult | CheckFailure | undefined }
  /** The modules cannot be checked. The value is an error message for the author. */
  | { readonly unusable: string }
  /** The worker is exiting, because the checked code threw this error outside of any call. */
  | { readonly uncaught: string }
  | { readonly error: string }

export interface CheckWorkerMessage {
  readonly reply: CheckWorkerReply
  /** The forbidden actions that the checked code attempted. */
  readonly attempts: readonly string[]
}
