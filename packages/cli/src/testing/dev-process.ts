import { spawn, type ChildProcessByStdio } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { instarExecutablePath } from '../local/local-peer.js'

/** One line of `instar dev --json`. Each type has only some of the fields. */
export interface DevReport {
  readonly type: string
  readonly message: string
  readonly dashboard: string
  readonly upgrade: number
  readonly pages: ReadonlyArray<{ readonly version: number; readonly url: string }>
  readonly peers: ReadonlyArray<Readonly<Record<'name' | 'data' | 'http' | 'inspect', string>>>
}

/** A running `instar dev` process. Key presses are sent to it through standard input. */
export class DevProcess {
  /** All reports that the command has printed so far. */
  readonly reports: DevReport[] = []
  readonly #child: ChildProcessByStdio<Writable, Readable, null>
  readonly #lines: AsyncIterator<string, undefined>
  readonly #closed: Promise<unknown>

  constructor(args: readonly string[], cwd: string, env: Readonly<Record<string, string>> = {}) {
    this.#child = spawn(process.execPath, [instarExecutablePath, 'dev', ...args, '--json'], {
      cwd,
      env: { ...process.env, ...env },
      stdio: ['pipe', 'pipe', 'inherit']
    })
    this.#closed = once(this.#child, 'close')
    const lines = createInterface(this.#child.stdout)
    this.#lines = lines.on('line', line => this.reports.push(JSON.parse(line) as DevReport))[Symbol.asyncIterator]()
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  /**
   * Sends key presses, and returns the next report. It skips reports that only carry a peer's output.
   * @throws Error if that report has another type
   */
  async next(type: string, keys = ''): Promise<DevReport> {
    this.#child.stdin.write(keys)
    for (;;) {
      const { value = '{}' } = await this.#lines.next()
      const report = JSON.parse(value) as DevReport
      if (report.type === type) return report
      // `instar dev` can detect one slow save of a file twice. The second time, it reports `unchanged`, which is skipped.
      if (report.type !== 'output' && report.type !== 'unchanged')
        throw new Error(`instar dev did not report "${type}": ${JSON.stringify(this.reports.slice(-5))}`)
    }
  }

  /** Sends a signal, by default SIGINT as Ctrl-C does, and returns the exit code. */
  async stop(signal: NodeJS.Signals = 'SIGINT'): Promise<number | null> {
    this.#child.kill(signal)
    await this.#closed
    return this.#child.exitCode
  }
}
