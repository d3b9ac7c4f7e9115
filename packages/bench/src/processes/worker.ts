import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'

export type WorkerResponse<Result> = { readonly result: Result } | { readonly failure: string }

/** A child process that runs a module which calls `serveParentRequests`. Aborting the signal kills the process. */
export class WorkerProcess<Request extends object | string, Result> {
  readonly pid: number
  readonly #child: ChildProcess
  readonly #ended: Promise<[WorkerResponse<Result>]>

  constructor(module: URL, signal: AbortSignal) {
    this.#child = fork(module, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'], signal, killSignal: 'SIGKILL' })
    this.pid = this.#child.pid ?? 0
    this.#ended = new Promise(resolve => {
      const finish = (why: unknown): void => resolve([{ failure: `a process of the benchmark ended (${String(why)})` }])
      this.#child.on('exit', (code, killer) => finish(killer ?? code)).on('error', finish)
    })
  }

  /** Sends a request and returns the response. Only one request may be pending at a time. @throws Error if the request fails or the process exits */
  async request(request: Request): Promise<Result> {
    this.#child.send(request)
    const [response] = (await Promise.race([once(this.#child, 'message'), this.#ended])) as [WorkerResponse<Result>]
    if ('failure' in response) throw new Error(response.failure)
    return response.result
  }

  async terminate(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#ended
  }
}
