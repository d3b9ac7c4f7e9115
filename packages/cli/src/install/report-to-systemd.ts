// What a running peer says to systemd: that it answers, and what its log contains.

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { messageOf } from '@instar/core'
import type { Io } from '../io.js'

/** Ends `systemctl start`. Node cannot write to systemd's kind of socket, so systemd's own tool does that. Without systemd, does nothing. */
export async function maybeReportReady(io: Io): Promise<void> {
  if (io.env['NOTIFY_SOCKET'] === undefined) return
  await promisify(execFile)('systemd-notify', ['--ready'], { env: io.env }).catch((thrown: unknown) => {
    io.err(`The peer runs, but could not report that to systemd: ${messageOf(thrown)}`)
  })
}

interface LogLine {
  readonly level: number
  readonly msg?: string
  readonly err?: { readonly message?: string }
  /** Only the output of the service has a stream. */
  readonly stream?: string
  readonly source?: string
  readonly version?: number
}

const warningLevel = 40

/** Prints a line of the log if it is a warning or output of the service. */
export function copyToJournal(line: string, io: Pick<Io, 'out' | 'err'>): void {
  const { level, msg = '', err, stream, source = 'host', version } = JSON.parse(line) as LogLine
  // The journal reads a priority from the beginning of a line. With the label, the service cannot choose one.
  if (stream !== undefined) io.out(`${source}${version === undefined ? '' : ` v${version}`}: ${msg}`)
  else if (level >= warningLevel) io.err(err?.message === undefined ? msg : `${msg}: ${err.message}`)
}
