import { fork, type ChildProcess } from 'node:child_process'

export interface Question<Request> {
  readonly id: number
  readonly request: Request
}

export interface Answer<Result> {
  readonly id: number
  readonly result?: Result
  readonly failure?: string
}

interface Waiting<Result> {
  resolve(result: Result): void
  reject(error: Error): void
}

/** Starts a process with a module that calls `answerParent`. The signal kills the process. */
export class Worker<Request, Result> {
  readonly pid: number
  readonly #child: ChildProcess
  readonly #waiting = new Map<number, Waiting<Result>>()
  #lastId = 0
  #over: Error | undefined
  readonly #ended: Promise<void>

  constructor(module: URL, signal: AbortSignal) {
    this.#child = fork(module, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
    signal.addEventListener('abort', this.#kill)
    if (signal.aborted) this.#kill()
    this.#ended = new Promise<void>(resolve => {
      const finish = (why: string): void => {
        this.#over ??= new Error(why)
        signal.removeEventListener('abort', this.#kill)
        for (const each of this.#waiting.values()) each.reject(this.#over)
        this.#waiting.clear()
        resolve()
      }
      this.#child.once('exit', (code, killer) => finish(`a process of the benchmark ended (${String(killer ?? code)})`))
      this.#child.once('error', error => finish(error.message))
    })
    this.#child.on('message', ({ id, result, failure }: Answer<Result>) => {
      const each = this.#waiting.get(id)
      this.#waiting.delete(id)
      if (failure === undefined) each?.resolve(result as Result)
      else each?.reject(new Error(failure))
    })
    this.pid = this.#child.pid ?? 0
  }

  /** Sends a request and returns the answer. @throws Error if the request fails or the process ends */
  ask(request: Request): Promise<Result> {
    if (this.#over !== undefined) return Promise.reject(this.#over)
    return new Promise((resolve, reject) => {
      const id = ++this.#lastId
      this.#waiting.set(id, { resolve, reject })
      this.#child.send({ id, request } satisfies Question<Request>, error => {
        if (error !== null) reject(error)
      })
    })
  }

  async end(): Promise<void> {
    this.#kill()
    await this.#ended
  }

  readonly #kill = (): void => void this.#child.kill('SIGKILL')
}
