import { mkdir } from 'node:fs/promises'
import { dirname } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { InstarError } from '@instar/formats'
import { forkConfined, listModuleLookupPaths } from '@instar/sandbox/confinement'
import { resolveRealPath } from '@instar/simulator-runtime/internal'
import {
  formatGeneratedTestId,
  type GeneratedTest,
  type GeneratedTestResult,
  type HistoryChecker
} from '../history-checker.js'
import type { CheckFailure } from '../report.js'

/** The folder of this package, which a worker may read. */
export const ownPackage = fileURLToPath(new URL('../..', import.meta.url))
/** Always start the worker from the built file. Node cannot run the TypeScript sources, because their imports name `.js` files. */
const workerModule = fileURLToPath(new URL('../../dist/workers/worker.js', import.meta.url))
/**
 * A worker that spends longer than this on one generated test is treated as hung. A test usually takes 0.1 seconds to run and up to 30 to
 * shrink.
 */
const testTimeoutMs = 60_000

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

export class WorkerHistoryChecker implements HistoryChecker {
  specified!: SpecificationSummary
  readonly #worker: ReturnType<typeof forkConfined>
  /** Resolves with the worker's reply to the last message. Callers must wait for it before they send the next request. */
  #pendingReply = Promise.withResolvers<unknown>()
  #isClosed = false
  #attempts: readonly string[] = []

  private constructor(data: CheckWorkerInit) {
    this.#worker = forkConfined({
      module: workerModule,
      package: ownPackage,
      read: listReadablePaths(data.modules),
      write: data.folder,
      onMessage: message => this.#onMessage(message as CheckWorkerMessage)
    })
    void this.#worker.ended.then(how => this.#fail(`The code under check cannot be run: ${how}.`))
    this.#worker.process.send(data)
  }

  /**
   * Starts a restricted process that checks modules. If their code ends the process or hangs, the checker's methods throw InstarError
   * `HostFailed`.
   *
   * @throws TypeError if the modules cannot be checked
   */
  static async start(data: CheckWorkerInit): Promise<WorkerHistoryChecker> {
    // Create the folder first, because Node grants access only to an existing folder.
    await mkdir(data.folder, { recursive: true })
    const examiner = new WorkerHistoryChecker(data)
    try {
      examiner.specified = (await examiner.#pendingReply.promise) as SpecificationSummary
      return examiner
    } catch (error) {
      await examiner.close()
      throw error
    }
  }

  async examine(unit: GeneratedTest): Promise<GeneratedTestResult> {
    return (await this.#request('examine', unit)) as GeneratedTestResult
  }

  async explain(unit: GeneratedTest): Promise<CheckFailure | undefined> {
    return (await this.#request('explain', unit)) as CheckFailure | undefined
  }

  attempts(): readonly string[] {
    return this.#attempts
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // Kill the process without closing its databases, because they are deleted anyway.
    this.#worker.process.kill('SIGKILL')
    await this.#worker.ended
  }

  async #request(what: 'examine' | 'explain', unit: GeneratedTest): Promise<unknown> {
    if (this.#isClosed) throw new Error('The check was stopped.')
    this.#pendingReply = Promise.withResolvers()
    const timer = setTimeout(() => {
      this.#fail(
        `The code under check did not finish history ${formatGeneratedTestId(unit)} within ${testTimeoutMs} ms. If a method cannot handle large numbers, limit them in its validator, or with assume in defineCalls.`
      )
      this.#worker.process.kill('SIGKILL')
    }, testTimeoutMs)
    this.#worker.process.send({ what, unit } satisfies CheckWorkerRequest)
    return this.#pendingReply.promise.finally(() => clearTimeout(timer))
  }

  #onMessage({ reply, attempts }: CheckWorkerMessage): void {
    this.#attempts = attempts
    if ('error' in reply) this.#pendingReply.reject(new Error(reply.error))
    else if ('unusable' in reply) this.#pendingReply.reject(new TypeError(reply.unusable))
    else if ('uncaught' in reply) this.#fail(`The code under check threw outside of a call: ${reply.uncaught}.`)
    else this.#pendingReply.resolve(reply.answer)
  }

  #fail(message: string): void {
    this.#pendingReply.reject(new InstarError('HostFailed', message))
  }
}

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

/** Which versions lack a specification, and whether the specifications define a network. */
export interface SpecificationSummary {
  /** The versions that need a specification and have none. */
  readonly unspecified: readonly number[]
  readonly hasNetwork: boolean
}

export type CheckWorkerRequest = { readonly what: 'examine' | 'explain'; readonly unit: GeneratedTest }

/** A worker's reply. The worker first replies to its {@link CheckWorkerInit}, and then to one request at a time. */
export type CheckWorkerReply =
  | { readonly answer: SpecificationSummary | GeneratedTestResult | CheckFailure | undefined }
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
