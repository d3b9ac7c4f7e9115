import { once } from 'node:events'
import { createRequire } from 'node:module'
import { Worker } from 'node:worker_threads'
import { admittedPeersMax } from '@instar/core'
import { parseScheduleDecision, toOneLine, type ScheduleDecision, type ScheduleInputs } from '@instar/formats'
import pLimit from 'p-limit'
import type { ScheduleRun, ScheduleRunResult } from './quickjs.js'

/** How long an idle thread is kept. This exceeds the longest retry delay, so retries of a failing function reuse the thread. */
const idleTimeoutMs = 10 * 60_000
const startTimeoutMs = 60_000
/**
 * A scheduling function's inputs grow with the network. So its limits of memory, steps and time are multiplied by the number of peers
 * divided by this constant, rounded up.
 */
const peersPerScale = 5000

/**
 * Runs authors' scheduling functions in another thread, one at a time (R15). The parameter `code` of the methods is a module that
 * `buildScheduleBundle` has built. The thread starts at the first use, and ends after ten idle minutes. An idle thread does not keep the
 * process alive.
 */
export class ScheduleSandbox {
  readonly #timeoutMs: number
  #worker: Worker | undefined
  #idle: NodeJS.Timeout | undefined
  readonly #serialize = pLimit(1)

  /**
   * @param init.timeoutMs - the time limit for one run, after which the thread is terminated. Default 1 s. It catches slow built-in
   * functions, which the QuickJS step limit cannot interrupt.
   */
  constructor(init: { readonly timeoutMs?: number } = {}) {
    this.#timeoutMs = init.timeoutMs ?? 1000
  }

  /** Returns the decision of a function. Rejects with the cause if the function throws, exceeds a limit or returns no decision. */
  async decide(code: string, inputs: ScheduleInputs): Promise<ScheduleDecision> {
    const peersCount = inputs.counts.reduce((sum, { count }) => sum + count, inputs.members.length)
    const scale = Math.max(1, Math.ceil(Math.min(peersCount, admittedPeersMax) / peersPerScale))
    const result = await this.#run({ code, nowMs: inputs.nowMs, inputs: JSON.stringify(inputs), scale })
    const parsed = parseScheduleDecision(Buffer.from(result))
    if (parsed.verdict !== 'accept') throw new Error(`its answer is not valid: ${toOneLine(parsed.detail)}`)
    return parsed.value
  }

  /** Loads a module without calling its function. Rejects with the cause if that fails. */
  async load(code: string, nowMs: number): Promise<void> {
    await this.#run({ code, nowMs, scale: 1 })
  }

  #terminateWorker(): void {
    void this.#worker?.terminate()
    this.#worker = undefined
  }

  async #sendToWorker(request: ScheduleRun): Promise<ScheduleRunResult> {
    clearTimeout(this.#idle)
    try {
      if (this.#worker === undefined) {
        this.#worker = startWorker()
        await nextMessage(this.#worker, startTimeoutMs, 'the sandbox did not start')
      }
      this.#worker.postMessage(request)
      return (await nextMessage(this.#worker, request.scale * this.#timeoutMs, 'it did not end')) as ScheduleRunResult
    } catch (thrown) {
      this.#terminateWorker()
      throw thrown
    } finally {
      this.#idle = setTimeout(() => this.#terminateWorker(), idleTimeoutMs).unref()
    }
  }

  async #run(request: ScheduleRun): Promise<string> {
    const result = await this.#serialize(() => this.#sendToWorker(request))
    if ('failure' in result) throw new Error(toOneLine(result.failure))
    return result.answer
  }
}

function startWorker(): Worker {
  // Resolve the worker by package name, because a relative path would break once this code is bundled.
  const worker = new Worker(createRequire(import.meta.url).resolve('@instar/node/schedule-worker'), { execArgv: [] })
  // Ignore errors from an idle worker, which would otherwise crash the peer. The next run times out and replaces the worker.
  worker.on('error', () => undefined).unref()
  return worker
}

async function nextMessage(worker: Worker, timeoutMs: number, timeoutMessage: string): Promise<unknown> {
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), timeoutMs)
  try {
    return (await once(worker, 'message', { signal: late.signal }))[0]
  } catch (thrown) {
    throw late.signal.aborted ? new Error(`${timeoutMessage} within ${timeoutMs} ms`) : thrown
  } finally {
    clearTimeout(timer)
  }
}
