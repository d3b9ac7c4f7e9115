// Runs the authors' converters of messages in child processes, which start on demand and end when they are idle. In the sandbox, such a
// process sees only the stored code, and has no network. Strangers choose its input, so a message that makes it hang or exit costs little:
// that message is refused, and a new process takes the others.

import { realpathSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { MessageRefusal } from '@instar/core'
import { messageOf, type MessageConversionStep } from '@instar/formats'
import {
  describeProcessExit,
  HostOutput,
  startServiceProcess,
  type SandboxConfig,
  type ServiceProcess
} from '@instar/sandbox'
import type { Logger } from 'pino'
import * as z from 'zod'

/** A message in base64, and the steps that convert it. Their modules are absolute paths. */
export interface ConversionRequest {
  readonly id: number
  readonly steps: ReadonlyArray<MessageConversionStep<string>>
  readonly topic: string
  readonly message: string
}

/** The converted message in base64, or the reason why there is none. */
export type ConversionResult = { readonly message: string } | MessageRefusal

export interface MessageConverterPoolInit {
  readonly sandbox?: SandboxConfig | undefined
  /** The folder of all stored bundles. */
  readonly bundles: string
  readonly log: Logger
  /** The time limit for one message, which may include the start of the process. Default: 10 s. */
  readonly timeoutMs?: number
}

const processesMax = 4
const idleMs = 60_000
const heapMiB = 256
/** Code that exits while it loads must not make the peer start a process for each message. */
const restartDelayMs = 500
const reasonLengthMax = 500

const responseSchema = z.object({
  id: z.int(),
  result: z.union([
    z.object({ message: z.string() }),
    z.object({
      code: z.enum(['InvalidInput', 'Disallowed', 'OutOfContract']),
      reason: z.string().transform(text => text.slice(0, reasonLengthMax))
    })
  ])
})

/** Keeps one process for each group of versions whose code may run together. */
export class MessageConverterPool {
  readonly #init: MessageConverterPoolInit
  readonly #processes = new Map<string, ConverterProcess>()
  #lastId = 0

  constructor(init: MessageConverterPoolInit) {
    this.#init = init
  }

  /** Converts a message in the process of `group`. Never rejects. */
  convert(group: string, request: Omit<ConversionRequest, 'id'>): Promise<ConversionResult> {
    const converter = this.#processes.get(group) ?? this.#add(group)
    if (converter === undefined)
      return Promise.resolve({ code: 'Busy', reason: 'the peer is converting the messages of too many other versions' })
    return converter.convert({ ...request, id: ++this.#lastId })
  }

  /** Kills all processes, and refuses their waiting messages. */
  async stop(): Promise<void> {
    await Promise.all(Array.from(this.#processes.values(), each => each.stop()))
    this.#processes.clear()
  }

  #add(group: string): ConverterProcess | undefined {
    for (const [key, each] of this.#processes)
      if (this.#processes.size >= processesMax && each.isIdle && this.#processes.delete(key)) void each.stop()
    if (this.#processes.size >= processesMax) return undefined
    const converter = new ConverterProcess(this.#init)
    this.#processes.set(group, converter)
    return converter
  }
}

interface WaitingConversion {
  readonly request: ConversionRequest
  readonly resolve: (result: ConversionResult) => void
  isRetried?: true
}

class ConverterProcess {
  readonly #init: MessageConverterPoolInit
  /** The requests in the order in which the process handles them. */
  readonly #waiting = new Map<number, WaitingConversion>()
  #running: ServiceProcess | undefined
  /** Ends a process that hangs or is idle, or else starts the next process. */
  #timer: NodeJS.Timeout | undefined
  #isRestarting = false

  constructor(init: MessageConverterPoolInit) {
    this.#init = init
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0
  }

  convert(request: ConversionRequest): Promise<ConversionResult> {
    return new Promise(resolve => {
      this.#waiting.set(request.id, { request, resolve })
      if (this.#running === undefined) return this.#isRestarting ? undefined : this.#start()
      this.#send(request)
      if (this.#waiting.size === 1) this.#watch()
    })
  }

  async stop(): Promise<void> {
    this.#refuseAll('the peer is stopping')
    await this.#kill()
  }

  #start(): void {
    const { sandbox, bundles, log } = this.#init
    this.#isRestarting = false
    if (this.isIdle) return
    try {
      const script = realpathSync(fileURLToPath(new URL('../../dist/bundled/converter-process.js', import.meta.url)))
      const inside = sandbox === undefined ? script : '/instar/converter.mjs'
      const argv = [process.execPath, `--max-old-space-size=${heapMiB}`, inside]
      const reach = { isRehearsal: true, read: [bundles, { from: script, to: inside }] }
      // All peers must convert a message in the same way, whatever their time zone.
      const env = { TZ: 'UTC' }
      this.#running = startServiceProcess({ argv, env, reach, stdio: ['ignore', 'pipe', 'pipe', 'ipc'] }, sandbox)
    } catch (thrown) {
      return this.#refuseAll(`the peer cannot start a process for the conversion: ${messageOf(thrown)}`)
    }
    const started = this.#running
    // The process gets no secrets, so its output needs no redaction.
    const output = new HostOutput(
      started,
      log,
      () => performance.now(),
      text => text
    )
    started.child.on('message', response => started === this.#running && this.#receive(response))
    void started.ended.then(exit => {
      const how = describeProcessExit({ ...exit, lastStderr: output.lastStderr(), uptimeMs: 0 })
      if (started === this.#running) this.#restart(`has ended (${how})`)
    })
    for (const { request } of this.#waiting.values()) this.#send(request)
    this.#watch()
  }

  #send(request: ConversionRequest): void {
    // Ignore errors of `send`. They occur only when the process ends, and its exit is handled anyway.
    this.#running?.child.send(request, () => undefined)
  }

  #receive(response: unknown): void {
    // Ignore other messages. Some libraries send `ready` to their parent process.
    const { data } = responseSchema.safeParse(response)
    if (data === undefined || !this.#waiting.has(data.id)) return
    this.#settle(data.id, data.result)
    this.#watch()
  }

  #watch(): void {
    const { timeoutMs = 10_000 } = this.#init
    if (this.isIdle) this.#schedule(idleMs, () => void this.#kill())
    else this.#schedule(timeoutMs, () => this.#restart(`took more than ${timeoutMs / 1000} s`))
  }

  #restart(how: string): void {
    void this.#kill()
    const [first, ...others] = this.#waiting.values()
    if (first === undefined) return
    const reason = `the process of the upgrade's converter ${how}`
    this.#init.log.warn({ topic: first.request.topic }, `a message was refused, because ${reason}`)
    this.#settle(first.request.id, { code: 'OutOfContract', reason })
    for (const each of others)
      if (each.isRetried) this.#settle(each.request.id, { code: 'Busy', reason: `${reason}, for another message` })
      else each.isRetried = true
    this.#isRestarting = true
    this.#schedule(restartDelayMs, () => this.#start())
  }

  async #kill(): Promise<void> {
    const running = this.#running
    this.#running = undefined
    clearTimeout(this.#timer)
    await running?.kill()
  }

  #schedule(delayMs: number, action: () => void): void {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(action, delayMs).unref()
  }

  #refuseAll(reason: string): void {
    for (const id of this.#waiting.keys()) this.#settle(id, { code: 'Busy', reason })
  }

  #settle(id: number, result: ConversionResult): void {
    this.#waiting.get(id)?.resolve(result)
    this.#waiting.delete(id)
  }
}
