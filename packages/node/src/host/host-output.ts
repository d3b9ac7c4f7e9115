import type { Readable } from 'node:stream'
import type { Logger } from 'pino'

const lineCharactersMax = 2000
const lastBytesMax = 4096

/** Writes the output of a host to the log, line by line. The amount is limited, so that the service's code cannot fill the disk. */
export interface HostOutput {
  lastStderr(): string
}

export function followOutput(
  streams: { readonly stdout: Readable | null; readonly stderr: Readable | null },
  log: Pick<Logger, 'info' | 'warn'>,
  now: () => number,
  redact: (text: string) => string,
  linesPerSecondMax = 50
): HostOutput {
  let last = ''
  let second = -1
  let lines = 0
  let dropped = 0

  function admit(): boolean {
    const at = Math.floor(now() / 1000)
    if (at !== second) {
      if (dropped > 0) log.warn({ lines: dropped }, 'the process wrote too much output; these lines were not logged')
      second = at
      lines = 0
      dropped = 0
    }
    if (++lines <= linesPerSecondMax) return true
    dropped++
    return false
  }

  function follow(stream: Readable, name: 'stdout' | 'stderr'): void {
    followLines(stream, line => {
      if (line !== '' && admit()) log.info({ stream: name }, redact(line).slice(0, lineCharactersMax))
    })
    if (name === 'stderr')
      stream.on('data', (text: string) => {
        last = (last + text).slice(-lastBytesMax)
      })
  }

  if (streams.stdout !== null) follow(streams.stdout, 'stdout')
  if (streams.stderr !== null) follow(streams.stderr, 'stderr')
  return { lastStderr: () => redact(last) }
}

const restCharactersMax = 16 * 1024

/** Calls `onLine` for each line of a stream. Very long lines are cut off. */
export function followLines(stream: Readable, onLine: (line: string) => void): void {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (text: string) => {
    const parts = (rest + text).split('\n')
    rest = (parts.pop() ?? '').slice(0, restCharactersMax)
    for (const line of parts) onLine(line)
  })
  stream.on('end', () => {
    if (rest !== '') onLine(rest)
  })
  // Ignore errors. They occur only when the process ends, and its exit is reported separately.
  stream.on('error', () => undefined)
}
