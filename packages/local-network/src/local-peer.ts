import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Timing } from '@instar/core'
import { createControlClient, type ControlClient } from '@instar/cli'
import { readControlAccess, type PeerStatus } from '@instar/node/control'
import { instarPath } from './run-instar.js'

export interface StartOptions {
  /** Faults to inject, in the format of `INSTAR_FAULTS`. */
  readonly faults?: string
  readonly env?: Readonly<Record<string, string>>
  /** Overrides for the peer's timing settings. They are written to `config.json` before the first start and ignored on restarts. */
  readonly timing?: Partial<Timing>
  readonly groups?: readonly string[]
  readonly className?: string
  /** Further command-line arguments. The first start runs `instar join`, which does not accept `--online-keys`. */
  readonly words?: readonly string[]
  /** Runs the peer in its own process group, out of reach of Ctrl-C in the terminal. The caller must stop the peer. */
  readonly ownGroup?: boolean
  readonly onLine?: (line: string) => void
}

export interface ProcessEnd {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
}

/** One peer in its own process, started with the `instar` command. */
export interface LocalPeer {
  readonly name: string
  readonly dataDirectory: string
  /** The peer id. @throws Error before the first start */
  readonly id: string
  readonly addresses: readonly string[]
  /** The URL of the HTTP listener, after a start with the words `--http 0`. It changes at each start. @throws Error without a listener */
  readonly httpUrl: string
  readonly pid: number | undefined
  readonly running: boolean
  /** How the last process of this peer ended. Undefined if none has ended yet. */
  readonly lastEnd: ProcessEnd | undefined
  readonly control: ControlClient
  /** All lines that the processes of this peer have printed. */
  readonly output: readonly string[]
  /** Starts or restarts the process and waits until it is ready. @throws Error with the last output lines if the process exits */
  start(options?: StartOptions): Promise<void>
  /** Resolves when the process has ended, for any reason. */
  ended(): Promise<void>
  /** Sends SIGINT, like Ctrl-C, and waits for the end of the process. */
  stop(): Promise<void>
  /** Sends SIGKILL and waits for the end of the process. */
  kill(): Promise<void>
  status(): Promise<PeerStatus>
  /** Waits until the peer's status satisfies the condition. @throws Error with the last status after `timeoutMs` */
  until(what: string, condition: (status: PeerStatus) => boolean, timeoutMs?: number): Promise<PeerStatus>
}

const startTimeoutMs = 60_000
const untilTimeoutMs = 60_000

/**
 * Creates a peer without starting it.
 *
 * @param ticket - creates the ticket for the first start. Absent for the first peer, whose data directory already exists
 */
export function createLocalPeer(
  name: string,
  dataDirectory: string,
  ticket?: (options: StartOptions) => Promise<string>
): LocalPeer {
  let child: ChildProcess | undefined
  let control: ControlClient | undefined
  let status: PeerStatus | undefined
  let ended: Promise<void> = Promise.resolve()
  let lastEnd: ProcessEnd | undefined
  let begun = false
  const output: string[] = []

  async function start(options: StartOptions = {}): Promise<void> {
    if (child !== undefined) throw new Error(`${name} is already running`)
    if (!begun && options.timing !== undefined) await writeTiming(dataDirectory, options.timing)
    const input = begun ? undefined : await ticket?.(options)
    const words = input === undefined ? ['peer', 'start'] : ['join', '-']
    const args = [...words, '--data', dataDirectory, '--listen', '/ip4/127.0.0.1/tcp/0', '--json']
    if (options.className !== undefined) args.push('--class', options.className)
    for (const group of options.groups ?? []) args.push('--group', group)
    args.push(...(options.words ?? []))
    const env = { ...process.env, ...options.env, INSTAR_FAULTS: options.faults ?? '' }
    const started = spawn(process.execPath, [instarPath, ...args], {
      env,
      stdio: [input === undefined ? 'ignore' : 'pipe', 'pipe', 'pipe'],
      detached: options.ownGroup === true
    })
    child = started
    // Writing to stdin fails if the process exits immediately. The `close` handler below reports the reason for the exit.
    started.stdin?.on('error', () => undefined).end(input)
    const ready = Promise.withResolvers<undefined>()
    const hear = (line: string): void => {
      output.push(line)
      options.onLine?.(line)
      if (line.includes('"ticket"')) ready.resolve(undefined)
    }
    onLines(started, hear)
    ended = once(started, 'close').then(values => {
      const [code, signal] = values as [ProcessEnd['code'], ProcessEnd['signal']]
      child = undefined
      lastEnd = { code, signal }
      control = undefined
      ready.reject(
        new Error(`${name} ended (${signal ?? code ?? 'unknown'}) before it was ready: ${output.slice(-5).join(' | ')}`)
      )
    })
    const timer = setTimeout(
      () => ready.reject(new Error(`${name} was not ready in time: ${output.slice(-5).join(' | ')}`)),
      startTimeoutMs
    )
    try {
      await ready.promise
    } finally {
      clearTimeout(timer)
    }
    begun = true
    control = createControlClient(await readControlAccess(dataDirectory))
    status = await control.status()
  }

  const controlNow = (): ControlClient => {
    if (control === undefined) throw new Error(`${name} is not running`)
    return control
  }

  async function end(signal: NodeJS.Signals): Promise<void> {
    child?.kill(signal)
    await ended
  }

  return {
    name,
    dataDirectory,
    output,
    get id() {
      if (status === undefined) throw new Error(`${name} has never started`)
      return status.peer
    },
    get addresses() {
      return status?.addresses ?? []
    },
    get httpUrl() {
      const { http } = JSON.parse(output.findLast(line => line.includes('"ticket"')) ?? '{}') as { http?: string }
      if (http === undefined) throw new Error(`${name} has no HTTP listener: start it with --http`)
      return http
    },
    get pid() {
      return child?.pid
    },
    get running() {
      return child !== undefined
    },
    get lastEnd() {
      return lastEnd
    },
    get control() {
      return controlNow()
    },
    start,
    ended: () => ended,
    stop: () => end('SIGINT'),
    kill: () => end('SIGKILL'),
    async status() {
      return controlNow().status()
    },
    async until(what, condition, timeoutMs = untilTimeoutMs) {
      let last: PeerStatus | undefined
      const signal = AbortSignal.timeout(timeoutMs)
      try {
        const client = createControlClient(await readControlAccess(dataDirectory), signal)
        for await (const event of client.events()) {
          if (event.type !== 'status') continue
          last = event.status
          if (condition(last)) return last
        }
      } catch (thrown) {
        if (!signal.aborted) throw thrown
      }
      const why = signal.aborted ? `not within ${timeoutMs} ms` : 'the peer stopped first'
      throw new Error(`${name}: ${what}: ${why}; last seen: ${JSON.stringify(last)}`)
    }
  }
}

async function writeTiming(dataDirectory: string, timing: Partial<Timing>): Promise<void> {
  await mkdir(dataDirectory, { recursive: true, mode: 0o700 })
  await writeFile(join(dataDirectory, 'config.json'), `${JSON.stringify({ timing })}\n`, { mode: 0o600 })
}

function onLines(child: ChildProcess, hear: (line: string) => void): void {
  for (const stream of [child.stdout, child.stderr]) {
    let rest = ''
    stream?.setEncoding('utf8').on('data', (text: string) => {
      const lines = (rest + text).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines) hear(line)
    })
  }
}
