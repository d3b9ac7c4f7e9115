// Reports a running peer's readiness to systemd, and copies parts of its log to systemd's journal.

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { messageOf } from '@instar/formats'
import type { Io } from '../io.js'

/**
 * Notifies systemd that the peer is ready, so that `systemctl start` returns. It runs `systemd-notify`, because Node cannot write to a Unix
 * datagram socket. Without systemd, does nothing.
 */
export async function maybeNotifySystemdReady(io: Io): Promise<void> {
  if (io.env['NOTIFY_SOCKET'] === undefined) return
  await promisify(execFile)('systemd-notify', ['--ready'], { env: io.env }).catch((thrown: unknown) => {
    io.err(`The peer runs, but could not report that to systemd: ${messageOf(thrown)}`)
  })
}

interface LogLine {
  readonly level: number
  readonly msg?: string
  readonly err?: { readonly message?: string }
  /** Set only if the line is output of the service: `stdout` or `stderr`. */
  readonly stream?: string
  readonly source?: string
  readonly version?: number
}

const warningLevel = 40

/** Prints a line of the log if it is a warning or output of the service. */
export function copyLogLineToJournald(line: string, io: Pick<Io, 'out' | 'err'>): void {
  const { level, msg = '', err, stream, source = 'host', version } = JSON.parse(line) as LogLine
  // systemd's journal reads a line's priority from its first characters, such as `<4>`. Prefix each line with its source, so that the
  // service's output cannot set the priority.
  if (stream !== undefined) io.out(`${source}${version === undefined ? '' : ` v${version}`}: ${msg}`)
  else if (level >= warningLevel) io.err(err?.message === undefined ? msg : `${msg}: ${err.message}`)
}
