import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { unlessAborted, type Timing } from '@instar/formats'
import { readControlApiAccess, type PeerStatus } from '@instar/node/control'
import { createControlClient, type ControlClient } from '../control/control-client.js'

export interface LocalPeerStartOptions {
  /** Faults to inject, in the format of `INSTAR_FAULTS`. */
  readonly faults?: string
  /** The `instar` executable of another installation, with which to run the peer instead of this installation. */
  readonly instar?: string
  readonly env?: Readonly<Record<string, string>>
  /** Overrides for the peer's timing settings. They are written to `config.json` before the first start and ignored on restarts. */
  readonly timing?: Partial<Timing>
  readonly groups?: readonly string[]
  readonly className?: string
  /** Further command-line arguments. The first start runs `instar join`, which does not accept `--online-keys`. */
  readonly words?: readonly string[]
  /**
   * A command prefix, such as `nsenter`, that runs the peer in a network namespace. If it is set, the peer is not restricted to the
   * loopback address.
   */
  readonly enter?: readonly string[]
  /** Runs the peer in its own process group, so that Ctrl-C in the terminal does not reach it. The caller must stop the peer. */
  readonly ownGroup?: boolean
  readonly onLine?: (line: string) => void
}

export interface PeerProcessExit {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
}

const startTimeoutMs = 60_000
const untilTimeoutMs = 60_000

/** One peer in its own process, started with the `instar` command. */
export class LocalPeer {
  readonly name: string
  readonly dataDirectory: string
  /** All lines that the processes of this peer have printed. */
  readonly output: string[] = []
  readonly #ticket: ((options: LocalPeerStartOptions) => Promise<string>) | undefined
  #child: ChildProcess | undefined
  #control: ControlClient | undefined
  #statusAtStart: PeerStatus | undefined
  #ended: Promise<void> = Promise.resolve()
  #lastExit: PeerProcessExit | undefined
  #hasStarted = false

  /**
   * Creates a peer without starting it.
   *
   * @param ticket - creates the ticket for the first start. Absent for the first peer, whose data directory already exists
   */
  constructor(name: string, dataDirectory: string, ticket?: (options: LocalPeerStartOptions) => Promise<string>) {
    this.name = name
    this.dataDirectory = dataDirectory
    this.#ticket = ticket
  }

  /** The peer id. @throws Error before the first start */
  get id(): string {
    if (this.#statusAtStart === undefined) throw new Error(`${this.name} has never started`)
    return this.#statusAtStart.peer
  }

  get addresses(): readonly string[] {
    return this.#statusAtStart?.addresses ?? []
  }

  /**
   * The URL of the HTTP listener, if the peer was started with `--http 0`. The port changes at each start.
   * @throws Error if the peer has no HTTP listener
   */
  get httpUrl(): string {
    const { http } = JSON.parse(this.output.findLast(line => line.includes('"ticket"')) ?? '{}') as { http?: string }
    if (http === undefined) throw new Error(`${this.name} has no HTTP listener: start it with --http`)
    return http
  }

  get pid(): number | undefined {
    return this.#child?.pid
  }

  get running(): boolean {
    return this.#child !== undefined
  }

  /** How the last process of this peer ended. Undefined if none has ended yet. */
  get lastEnd(): PeerProcessExit | undefined {
    return this.#lastExit
  }

  get control(): ControlClient {
    if (this.#control === undefined) throw new Error(`${this.name} is not running`)
    return this.#control
  }

  /** Starts or restarts the process and waits until it is ready. @throws Error with the last output lines if the process exits */
  async start(options: LocalPeerStartOptions = {}): Promise<void> {
    if (this.#child !== undefined) throw new Error(`${this.name} is already running`)
    if (!this.#hasStarted && options.timing !== undefined) await writeTiming(this.dataDirectory, options.timing)
    const input = this.#hasStarted ? undefined : await this.#ticket?.(options)
    const words = input === undefined ? ['peer', 'start'] : ['join', '-']
    const args = [...words, '--data', this.dataDirectory, '--json']
    if (options.enter === undefined) args.push('--listen', '/ip4/127.0.0.1/tcp/0')
    if (options.className !== undefined) args.push('--class', options.className)
    for (const group of options.groups ?? []) args.push('--group', group)
    args.push(...(options.words ?? []))
    const env = { ...process.env, ...options.env, INSTAR_FAULTS: options.faults ?? '' }
    const [program, ...rest] = [...(options.enter ?? []), process.execPath, options.instar ?? instarExecutablePath]
    const started = spawn(program, [...rest, ...args], {
      env,
      stdio: [input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
      detached: options.ownGroup === true
    })
    this.#child = started
    // Writing to stdin fails if the process exits immediately. The `close` handler below reports the reason for the exit.
    started.stdin?.on('error', () => undefined).end(input)
    const ready = Promise.withResolvers<undefined>()
    const onLine = (line: string): void => {
      this.output.push(line)
      options.onLine?.(line)
      if (line.includes('"ticket"')) ready.resolve(undefined)
    }
    for (const stream of [started.stdout, started.stderr])
      if (stream !== null) createInterface(stream).on('line', onLine)
    this.#ended = once(started, 'close').then(values => {
      const [code, signal] = values as [PeerProcessExit['code'], PeerProcessExit['signal']]
      this.#child = undefined
      this.#lastExit = { code, signal }
      this.#control = undefined
      ready.reject(
        new Error(
          `${this.name} ended (${signal ?? code ?? 'unknown'}) before it was ready: ${this.output.slice(-5).join(' | ')}`
        )
      )
    })
    const late = () => new Error(`${this.name} was not ready in time: ${this.output.slice(-5).join(' | ')}`)
    await unlessAborted(ready.promise, AbortSignal.timeout(startTimeoutMs), late)
    this.#hasStarted = true
    this.#control = createControlClient(await readControlApiAccess(this.dataDirectory))
    this.#statusAtStart = await this.#control.status()
  }

  /** Resolves when the process has ended, for any reason. */
  ended(): Promise<void> {
    return this.#ended
  }

  /** Sends SIGINT, like Ctrl-C, and waits for the end of the process. */
  stop(): Promise<void> {
    return this.#signalAndWait('SIGINT')
  }

  /** Sends SIGKILL and waits for the end of the process. */
  kill(): Promise<void> {
    return this.#signalAndWait('SIGKILL')
  }

  async status(): Promise<PeerStatus> {
    return this.control.status()
  }

  /** Waits until the peer's status satisfies the condition. @throws Error with the last status after `timeoutMs` */
  async until(
    what: string,
    condition: (status: PeerStatus) => boolean,
    timeoutMs: number = untilTimeoutMs
  ): Promise<PeerStatus> {
    let last: PeerStatus | undefined
    const signal = AbortSignal.timeout(timeoutMs)
    try {
      const client = createControlClient(await readControlApiAccess(this.dataDirectory), signal)
      for await (const event of client.events()) {
        if (event.type !== 'status') continue
        last = event.status
        if (condition(last)) return last
      }
    } catch (thrown) {
      if (!signal.aborted) throw thrown
    }
    const why = signal.aborted ? `not within ${timeoutMs} ms` : 'the peer stopped first'
    throw new Error(`${this.name}: ${what}: ${why}; last seen: ${JSON.stringify(last)}`)
  }

  async #signalAndWait(signal: NodeJS.Signals): Promise<void> {
    this.#child?.kill(signal)
    await this.#ended
  }
}

async function writeTiming(dataDirectory: string, timing: Partial<Timing>): Promise<void> {
  await mkdir(dataDirectory, { recursive: true, mode: 0o700 })
  await writeFile(join(dataDirectory, 'config.json'), `${JSON.stringify({ timing })}\n`, { mode: 0o600 })
}

/** The `instar` command of this installation. */
export const instarExecutablePath = fileURLToPath(new URL('../../bin/instar.js', import.meta.url))

export interface InstarCommandResult {
  readonly code: number | null
  readonly out: string
  readonly err: string
}

/**
 * Runs one `instar` command in its own process and waits for it. Does not throw if the command fails: check `code`.
 *
 * @param input the text on its standard input
 */
export async function runInstar(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  input = ''
): Promise<InstarCommandResult> {
  const child = spawn(process.execPath, [instarExecutablePath, ...args], {
    env: { ...process.env, ...env },
    stdio: 'pipe'
  })
  // Ignore write errors: a command may exit without reading its input, and its exit code reports any failure.
  child.stdin.on('error', () => undefined).end(input)
  const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  return { code: child.exitCode, out, err }
}
