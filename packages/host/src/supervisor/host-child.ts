import type { ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { defined, InstarError } from '@instar/core'
import { Channel, SocketTransport } from '@instar/rpc'
import { forkHost } from './fork-host.js'
import { followLines, HostOutput } from '../process/host-output.js'
import { dataDescriptor, hostChannelLimits } from '../protocol/host-protocol.js'
import type { FromHost, ToHost } from '../protocol/host-requests.js'
import { killHostAndHelpers } from '../process/kill-host.js'
import type { ProcessExit } from '../protocol/process-exit.js'
import { parseReport, reportDescriptor, type WatchReport } from '../protocol/watch-report.js'
import type { HostProcessInit } from './host-process-init.js'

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
