import type { Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type CodeRef, type HostPlan, InstarError, messageOf, omitUndefined } from '@instar/formats'
import { Channel, SocketTransport, type CallHandler } from '@instar/rpc'
import type { HostRuntimeInit } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'
import {
  forEachStreamLine,
  HostOutput,
  killHostAndHelpers,
  startServiceProcess,
  type SandboxAccess,
  type SandboxConfig,
  type ServiceProcess
} from '@instar/sandbox'
import { callSocketFd, hostChannelLimits } from '../protocol/host-protocol.js'
import type { OutgoingCallCounts } from '@instar/driver'
import type { MessageFromHost, MessageToHost } from '../protocol/host-requests.js'
import {
  type HostProcessExit,
  parseWatchdogReport,
  reportPipeFd,
  type WatchdogLimits,
  type WatchdogReport
} from '../protocol/watchdog-report.js'
import type { HostPidRegistry } from './host-record.js'

/** The options that a `HostManager` and its host processes have in common. */
export interface SharedHostInit extends Pick<
  HostRuntimeInit,
  'stateDirectory' | 'network' | 'peer' | 'onBroken' | 'onTimers' | 'onUnconvertedCalls'
> {
  /** Returns the absolute path of a verified module. If it throws an InstarError, the switch fails with that error. */
  readonly modulePath: (ref: CodeRef) => string | Promise<string>
  /**
   * Returns the current list of members, encoded by `encodeNetworkMembers`. Call `membersChanged` when the list changes. Default: a list with only
   * this peer.
   */
  readonly members?: (() => string) | undefined
  readonly log: Logger
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  /** Receives the ids of the runs of watched queries whose results are stale. After a switch, it receives `all`. */
  readonly onStale?: ((ids: readonly number[] | 'all') => void) | undefined
  /** Receives the host's `exception` event, with secrets redacted. The shape of the report has not been validated. */
  readonly onException?: ((report: unknown, plan: HostPlan) => void) | undefined
  /** How long a host's event loop may be blocked, and how much memory the process may use. Default: 10 s and 1.5 GiB. */
  readonly watch?: WatchdogLimits
  /** How long a process is allowed to take to open its state, not counting transforms. Default 30 s. */
  readonly openMs?: number
  readonly sandbox?: SandboxConfig | undefined
  /** Records the host process on disk, so that the peer can find and kill an orphaned host after a crash. */
  readonly record?: HostPidRegistry
  /** For tests: kills one host after this many commands; see `parseFaults`. */
  readonly dieAfterCommand?: number | undefined
}

export interface HostProcessInit
  extends SharedHostInit, Pick<HostRuntimeInit, 'plan' | 'config' | 'onSimulationFailed' | 'onUnreadable' | 'onBuilt'> {
  readonly onCall?: CallHandler
  readonly onCallsEnded?: (tally: OutgoingCallCounts) => void
  /** Whether the host runs `warmUpStorage` while it loads. This helps only if another host serves calls meanwhile. Default: false. */
  readonly warmsUp?: boolean
  /** The port on which a debugger can attach. Default: none. */
  readonly inspectPort?: number | undefined
  /** The folders and namespaces that the process may access in the sandbox. */
  readonly reach: SandboxAccess
  /** If set, the process is a rehearsal: it has no network and can access only some folders. */
  readonly scratch?: {
    readonly execArgv: readonly string[]
    readonly isCopy?: boolean
    readonly back?: HostPlan
    readonly running?: HostPlan
    readonly replayAtMs?: number
  }
}

interface HostChildProcessInit extends HostProcessInit {
  readonly name: string
  /** Removes secrets from the output of the process. */
  readonly redact: (text: string) => string
  readonly onMessage: (message: MessageFromHost) => void
  readonly onEnded: (exit: HostProcessExit) => void
}

/** How long a process may take to close its state or exit before it is killed. */
export const hostCloseTimeoutMs = 5_000
/** How long to wait for the last output of an ended process. */
const lastOutputTimeoutMs = 100

/** Manages the operating-system process of a `HostProcess`: its start, its pipes and output, and its exit. */
export class HostChildProcess {
  /** The process id of the host. Until the host has started, it is the process id of the sandbox. */
  pid: number
  readonly channel: Channel
  readonly exited: Promise<HostProcessExit>
  /** The error that the process reported before it crashed. */
  crashMessage: string | undefined
  readonly #started: ServiceProcess
  readonly #output: HostOutput
  readonly #exitController = new AbortController()
  /** Aborts when the process has ended. */
  readonly gone: AbortSignal = this.#exitController.signal
  #watchReport: WatchdogReport | undefined

  /** @throws InstarError ProcessNotStarted */
  constructor(init: HostChildProcessInit) {
    const { plan } = init
    const startedAt = init.now()
    this.#started = startHost(init)
    const { child } = this.#started
    this.pid = child.pid ?? 0
    init.record?.recordStart(this.pid)
    this.#output = new HostOutput(this.#started, init.log, init.now, init.redact)
    // The cast is needed because Node's types allow only five file descriptors, and the process has six.
    const pipes = child.stdio as readonly unknown[]
    forEachStreamLine(pipes[reportPipeFd] as Socket, line => {
      this.#watchReport = parseWatchdogReport(line) ?? this.#watchReport
    })
    this.channel = new Channel({
      transport: new SocketTransport(pipes[callSocketFd] as Socket),
      name: `host ${plan.plan}`,
      limits: hostChannelLimits,
      isLocal: true,
      ...omitUndefined({ onCall: init.onCall })
    })
    this.exited = this.#waitForExit(init, startedAt)
    // A host whose socket for calls has closed cannot serve any more: it is about to exit, or it has sent an invalid frame. Kill it if it
    // does not exit in time.
    void this.channel.closed.then(() => void setTimeout(() => void this.kill(), hostCloseTimeoutMs).unref())
    child.once('message', () => (this.pid = this.#started.pid()))
    child.on('message', (message: MessageFromHost) => {
      try {
        init.onMessage(message)
      } catch (err) {
        // Malformed messages are expected, because the service's code can send anything. For example, some libraries send `ready` to their
        // parent process.
        init.log.debug({ err }, 'ignored a malformed message of a host')
      }
    })
  }

  /** Passes the message of an exception report to `HostOutput.maybeHint`. The report comes from the host, and may have any shape. */
  maybeHint(report: unknown): void {
    const { message } = (report ?? {}) as { message?: unknown }
    if (typeof message === 'string') this.#output.maybeLogHint(message)
  }

  send(message: MessageToHost): void {
    // Ignore errors of `send`. They occur only when the process ends, and its exit is reported anyway.
    if (this.#started.child.connected) this.#started.child.send(message, () => undefined)
  }

  async kill(): Promise<void> {
    if (!this.gone.aborted) await this.#started.kill()
    await this.exited
  }

  async #waitForExit(init: HostChildProcessInit, startedAt: number): Promise<HostProcessExit> {
    const { child, ended } = this.#started
    const { pid = 0 } = child
    const closed = new Promise(resolve => child.once('close', resolve))
    const ending = await ended
    killHostAndHelpers(pid)
    await this.#started.kill()
    // Node emits `close` once all output has been read. That may never happen if a child of the host keeps the output open.
    await Promise.race([closed, delay(lastOutputTimeoutMs)])
    this.#exitController.abort(new InstarError('Stopped', `The host of ${init.name} has ended.`))
    init.record?.recordExit(pid)
    this.channel.abort('the host process ended')
    const exit: HostProcessExit = {
      ...ending,
      lastStderr: this.#output.lastStderr(),
      uptimeMs: init.now() - startedAt,
      ...omitUndefined({ watch: this.#watchReport, reported: this.crashMessage })
    }
    // Call `onEnded`, which fails the pending requests, only after `exited` has resolved. Code that awaits `exited` then sees the exit
    // before those failures.
    void this.exited.then(init.onEnded)
    return exit
  }
}

/** The main script of a host process: `child.ts` with all its imports, bundled by `scripts/bundle.mjs`. */
export const hostScriptPath = fileURLToPath(new URL('../../dist/bundled/child.js', import.meta.url))

/** Whether a command line belongs to a host process, in any installation of Instar. */
export function isHostCommand(commandLine: readonly string[]): boolean {
  return commandLine.some(each => each.endsWith(join('dist', 'bundled', 'child.js')))
}

const stdio = ['ignore', 'pipe', 'pipe', 'ipc', 'pipe', 'pipe'] as const

const defaultWatchdogLimits: WatchdogLimits = { stallMs: 10_000, memoryMiB: 1536 }

/**
 * Starts a host process, which then waits for its first message.
 *
 * @throws InstarError ProcessNotStarted
 */
function startHost({
  name,
  plan,
  watch = defaultWatchdogLimits,
  scratch,
  reach,
  sandbox
}: HostChildProcessInit): ServiceProcess {
  const { heapMiB } = plan.limits
  // Do not pass on the peer's arguments and environment, which can contain secrets. The host receives all that it needs in messages.
  const node = [process.execPath, `--max-old-space-size=${heapMiB}`, ...(scratch?.execArgv ?? [])]
  const env = { NODE_ENV: process.env['NODE_ENV'], TZ: process.env['TZ'], TMPDIR: process.env['TMPDIR'] }
  const argv = [...node, hostScriptPath, ...[watch.stallMs, watch.memoryMiB, heapMiB].map(String)]
  try {
    return startServiceProcess({ argv, env, stdio, reach }, sandbox)
  } catch (cause) {
    const what = `No process could be started for the host of ${name}: ${messageOf(cause)}.`
    throw new InstarError('ProcessNotStarted', what, { cause })
  }
}
