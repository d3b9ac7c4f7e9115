import { type ChildProcess, fork } from 'node:child_process'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { defined, InstarError, type CodeRef, type HostPlan, messageOf } from '@instar/core'
import { Channel, SocketTransport, type CallHandler } from '@instar/rpc'
import type { ConfigValues } from '@instar/simulator-runtime'
import { hideDescriptors } from '@instar/simulator-runtime/confinement'
import type { SimulationFailed } from '@instar/simulator-runtime/host'
import type { Logger } from 'pino'
import { followLines, HostOutput } from '../process/host-output.js'
import { dataDescriptor, hostChannelLimits, type OutgoingTally } from '../protocol/host-protocol.js'
import type { FromHost, ToHost } from '../protocol/host-requests.js'
import { killHostAndHelpers } from '../process/process-table.js'
import {
  type ProcessExit,
  parseReport,
  reportDescriptor,
  type WatchReport,
  type WatchLimits
} from '../protocol/watch-report.js'
import type { ProgramRunner } from '../program/program-runner.js'
import type { HostRecord } from './host-record.js'

export interface HostProcessInit {
  readonly plan: HostPlan
  readonly network: string
  /** The id of this peer. A rehearsal has none. */
  readonly peer?: string | undefined
  /** Returns the current result of `encodeMembers`. Without it, the host takes itself for the only member. */
  readonly members?: (() => string) | undefined
  /** The operator's configuration values. Default: none. */
  readonly config?: ConfigValues
  readonly stateDirectory: string
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /** Runs the service's programs, with their data in `stateDirectory`. Without this runner, no program or migration is started. */
  readonly programs?: ProgramRunner | undefined
  readonly onCall?: CallHandler
  /** Gets the event `exception` without secrets. Its shape is unchecked. */
  readonly onException?: ((report: unknown, plan: HostPlan) => void) | undefined
  readonly onBroken?: (error: InstarError) => void
  readonly onSimulationFailed?: (failed: SimulationFailed) => void
  readonly onUnreadable?: (cause: string) => void
  readonly onCallsEnded?: (tally: OutgoingTally) => void
  readonly onTimers?: (revisions: readonly number[]) => void
  readonly onBuilt?: (revision: number) => void
  readonly openMs?: number
  /** Whether the host runs `warmUp` while it loads. This helps only if another host answers calls meanwhile. Default: false. */
  readonly warmsUp?: boolean
  readonly log: Logger
  readonly now: () => number
  readonly watch?: WatchLimits
  readonly confined?: readonly string[]
  /**
   * Whether to restrict the process with `lockHost`. If the serving host is restricted, rehearsal processes must be restricted too.
   * Default: true if `confined` is set.
   */
  readonly locked?: boolean
  /** Records the host process on disk, so that the peer can find and kill an orphaned host after a crash. */
  readonly record?: HostRecord
  /** If set, the process is a rehearsal: it has no network and can access only some folders. */
  readonly scratch?: {
    readonly execArgv: readonly string[]
    readonly isCopy?: boolean
    readonly back?: HostPlan
    readonly callsProgram?: boolean
  }
  /** For tests: kills the process after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}

interface HostChildInit extends HostProcessInit {
  readonly name: string
  /** Removes secrets from the output of the process. */
  readonly redact: (text: string) => string
  readonly onMessage: (message: FromHost) => void
  readonly onEnded: (exit: ProcessExit) => void
}

/** How long a process may take to close its state or exit before it is killed. */
export const closeMs = 5_000
/** How long to wait for the last output of an ended process. */
const lastOutputMs = 100

/** The operating system's process behind a `HostProcess`: its start, its pipes and output, and how it ended. */
export class HostChild {
  readonly pid: number
  readonly channel: Channel
  readonly exited: Promise<ProcessExit>
  /** The error that the process reported before it crashed. */
  crashMessage: string | undefined
  /** How the host's program ended, if the process is killed for that reason. */
  programEnding: string | undefined
  readonly #child: ChildProcess
  readonly #gone = new AbortController()
  /** Aborts when the process has ended. */
  readonly gone: AbortSignal = this.#gone.signal
  #watchReport: WatchReport | undefined

  /** @throws InstarError ProcessNotStarted */
  constructor(init: HostChildInit) {
    const { plan, scratch } = init
    const startedAt = init.now()
    this.#child = forkHost({
      name: init.name,
      heapMiB: plan.limits.heapMiB,
      watch: init.watch,
      execArgv: scratch?.execArgv ?? init.confined ?? []
    })
    this.pid = this.#child.pid ?? 0
    if (this.pid !== 0) init.record?.started(this.pid)
    const output = new HostOutput(this.#child, init.log, init.now, init.redact)
    // Node's types know only five file descriptors, but the process has six.
    const pipes = this.#child.stdio as readonly unknown[]
    followLines(pipes[reportDescriptor] as Socket, line => {
      this.#watchReport = parseReport(line) ?? this.#watchReport
    })
    this.channel = new Channel({
      transport: new SocketTransport(pipes[dataDescriptor] as Socket),
      name: `host ${plan.plan}`,
      limits: hostChannelLimits,
      isLocal: true,
      ...defined({ onCall: init.onCall })
    })
    this.exited = this.#waitForExit(init, output, startedAt)
    // A host whose data socket is closed cannot answer calls. It is about to end, or it sent an invalid frame.
    void this.channel.closed.then(() => void setTimeout(() => void this.kill(), closeMs).unref())
    this.#child.on('message', init.onMessage)
  }

  send(message: ToHost): void {
    // Ignore errors of `send`. They occur only when the process ends, and its exit is reported anyway.
    if (this.#child.connected) this.#child.send(message, () => undefined)
  }

  async kill(): Promise<void> {
    if (!this.gone.aborted) this.#child.kill('SIGKILL')
    await this.exited
  }

  #waitForExit(init: HostChildInit, output: HostOutput, startedAt: number): Promise<ProcessExit> {
    const { record, log, now } = init
    const { promise, resolve } = Promise.withResolvers<ProcessExit>()
    const ended = (code: number | null, signal: NodeJS.Signals | null, because?: string): void => {
      if (this.gone.aborted) return
      this.#gone.abort(new InstarError('Stopped', `The host of ${init.name} has ended.`))
      if (this.pid !== 0) record?.ended(this.pid)
      this.channel.abort('the host process ended')
      const exit: ProcessExit = {
        code,
        signal,
        lastStderr: output.lastStderr(),
        uptimeMs: now() - startedAt,
        ...defined({ watch: this.#watchReport, program: this.programEnding, reported: this.crashMessage ?? because })
      }
      resolve(exit)
      init.onEnded(exit)
    }
    // Node emits `close` once all output has been read. That may never happen if a child of the host keeps the output open, so listen for
    // `exit` too.
    this.#child.once('close', (code, signal) => ended(code, signal))
    this.#child.once('exit', (code, signal) => {
      killHostAndHelpers(this.pid)
      setTimeout(ended, lastOutputMs, code, signal)
    })
    this.#child.once('error', error => {
      log.warn({ err: error }, 'the host process failed')
      if (this.#child.pid === undefined) ended(null, null, error.message)
    })
    return promise
  }
}

interface ForkInit {
  readonly name: string
  readonly heapMiB: number
  readonly watch?: WatchLimits | undefined
  /** Arguments for Node that limit what the process can access. */
  readonly execArgv: readonly string[]
}

/** The main script of a host process: `child.ts` with all its imports, bundled by `scripts/bundle.mjs`. */
export const childModule = fileURLToPath(new URL('../../dist/bundled/child.js', import.meta.url))

/** Whether a command line belongs to a host process, in any installation of Instar. */
export function isHostCommand(commandLine: readonly string[]): boolean {
  return commandLine.some(each => each.endsWith(join('dist', 'bundled', 'child.js')))
}

const stdio = ['ignore', 'pipe', 'pipe', 'ipc', 'pipe', 'pipe'] as const

const defaultWatch: WatchLimits = { stallMs: 10_000, memoryMiB: 1536 }

/**
 * Starts a host process, which then waits for its first message.
 *
 * @throws InstarError ProcessNotStarted
 */
function forkHost({ name, heapMiB, watch = defaultWatch, execArgv }: ForkInit): ChildProcess {
  let why: unknown
  try {
    const child = fork(childModule, [watch.stallMs, watch.memoryMiB, heapMiB].map(String), {
      execPath: process.execPath,
      // Do not pass on the peer's arguments and environment, which can contain secrets. The host receives all that it needs in messages.
      execArgv: [`--max-old-space-size=${heapMiB}`, ...execArgv],
      env: { NODE_ENV: process.env['NODE_ENV'], TZ: process.env['TZ'], TMPDIR: process.env['TMPDIR'] },
      stdio: [...stdio, ...hideDescriptors(stdio.length)],
      serialization: 'advanced',
      // An unconfined host can start helper processes. With a process group of its own, they can be killed together with the host.
      detached: execArgv.length === 0
    })
    // If too many files are open, Node does not throw. It returns a child without `stdio`, although its types say otherwise.
    if ((child.stdio as unknown) !== undefined) return child
    child.on('error', () => undefined)
    why = new Error('too many files are open')
  } catch (thrown) {
    why = thrown
  }
  throw new InstarError(
    'ProcessNotStarted',
    `No process could be started for the host of ${name}: ${messageOf(why)}.`,
    {
      cause: why
    }
  )
}
