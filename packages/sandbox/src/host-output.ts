import type { Readable } from 'node:stream'
import { stripVTControlCharacters } from 'node:util'
import type { Logger } from 'pino'
import type { ServiceProcess } from './service-process.js'

const lineCharactersMax = 2000
const lastBytesMax = 4096
const lastLinesMax = 20
const hintsMax = 5

/** Writes the output of a host to the log, line by line. The amount is limited, so that the service's code cannot fill the disk. */
export class HostOutput {
  readonly #log: Pick<Logger, 'info' | 'warn'>
  readonly #now: () => number
  readonly #redact: (text: string) => string
  readonly #linesPerSecondMax: number
  readonly #lastLines: string[] = []
  readonly #started: ServiceProcess
  readonly #hints = new Set<string>()
  #last = ''
  #second = -1
  #lines = 0
  #dropped = 0
  #isMuted = false

  constructor(
    started: ServiceProcess,
    log: Pick<Logger, 'info' | 'warn'>,
    now: () => number,
    redact: (text: string) => string,
    linesPerSecondMax = 50
  ) {
    const streams = started.child
    this.#started = started
    this.#log = log
    this.#now = now
    this.#redact = redact
    this.#linesPerSecondMax = linesPerSecondMax
    if (streams.stdout !== null) this.#follow(streams.stdout, 'stdout')
    if (streams.stderr !== null) this.#follow(streams.stderr, 'stderr')
  }

  /**
   * Logs advice if this output shows that the service failed to access a path outside the sandbox. Many services keep running after such a
   * failure.
   */
  maybeLogHint(text: string): void {
    const hint = this.#hints.size < hintsMax ? this.#started.hintFor(text.slice(0, lineCharactersMax)) : undefined
    if (hint === undefined || this.#hints.has(hint)) return
    this.#hints.add(hint)
    this.#log.warn(hint)
  }

  /** Discards all further output, so that it is neither logged nor retained. */
  mute(): void {
    this.#isMuted = true
  }

  lastStderr(): string {
    return this.#redact(stripVTControlCharacters(this.#last))
  }

  /** Returns the last lines of both streams, without secrets and colours. */
  lastLines(): string[] {
    return this.#lastLines.map(line =>
      this.#redact(stripVTControlCharacters(line)).trimEnd().slice(0, lineCharactersMax)
    )
  }

  #isWithinRateLimit(): boolean {
    const at = Math.floor(this.#now() / 1000)
    if (at !== this.#second) {
      if (this.#dropped > 0)
        this.#log.warn({ lines: this.#dropped }, 'the process wrote too much output; these lines were not logged')
      this.#second = at
      this.#lines = 0
      this.#dropped = 0
    }
    if (++this.#lines <= this.#linesPerSecondMax) return true
    this.#dropped++
    return false
  }

  #follow(stream: Readable, name: 'stdout' | 'stderr'): void {
    forEachStreamLine(stream, line => {
      if (this.#isMuted) return
      if (line.trim() !== '' && this.#lastLines.push(line) > lastLinesMax) this.#lastLines.shift()
      if (line === '' || !this.#isWithinRateLimit()) return
      this.#log.info({ stream: name }, this.#redact(line).slice(0, lineCharactersMax))
      this.maybeLogHint(this.#redact(line))
    })
    if (name === 'stderr')
      stream.on('data', (text: string) => {
        if (!this.#isMuted) this.#last = (this.#last + text).slice(-lastBytesMax)
      })
  }
}

const restCharactersMax = 16 * 1024

/** Calls `onLine` for each line of a stream. Very long lines are cut off. */
export function forEachStreamLine(stream: Readable, onLine: (line: string) => void): void {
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
