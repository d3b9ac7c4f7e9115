import { closeSync, fstatSync, mkdirSync, openSync, renameSync, writeSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ignoreMissingFile, toPrintableJson, useAndClose } from '@instar/formats'
import { pino, type Logger } from 'pino'

/** When the log is larger than this, it is renamed to `log.1`. An older `log.1` is deleted. */
const bytesMaxDefault = 32 * 1024 * 1024

/**
 * Opens the log of a peer, which consists of JSON lines. After a restart, the peer appends to the same file. Each line is also passed to
 * `onLine`.
 */
export function openLog(path: string, bytesMax = bytesMaxDefault, onLine?: (line: string) => void): Logger {
  const file = new LogFile(path, bytesMax)
  const write = (line: string): void => {
    file.write(line)
    onLine?.(line)
  }
  const level = process.env['INSTAR_LOG'] ?? 'info'
  return pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, { write })
}

function rotatedLogPath(path: string): string {
  return `${path}.1`
}

/**
 * Writes each line synchronously, so that a crash loses no lines. If the disk is full, lines are dropped. Pino's own destination would
 * block the process instead.
 */
class LogFile {
  readonly #path: string
  readonly #bytesMax: number
  #file: number
  #size: number
  #isTorn = false

  constructor(path: string, bytesMax: number) {
    this.#path = path
    this.#bytesMax = bytesMax
    mkdirSync(dirname(path), { recursive: true })
    this.#file = openSync(path, 'a')
    this.#size = fstatSync(this.#file).size
  }

  write(line: string): void {
    // Escape control characters. Lines can contain text from other peers, and people read the file in a terminal.
    const bytes = Buffer.from(toPrintableJson(this.#isTorn ? `\n${line}` : line))
    try {
      if (this.#size + bytes.length > this.#bytesMax && this.#size > 0) this.#rotate()
      const written = writeSync(this.#file, bytes)
      this.#size += written
      this.#isTorn = written < bytes.length
    } catch {
      // Ignore the error, because there is nowhere to log it. A full disk is still noticed, because it causes other problems that the
      // peer's status reports.
      this.#isTorn = true
    }
  }

  #rotate(): void {
    renameSync(this.#path, rotatedLogPath(this.#path))
    const next = openSync(this.#path, 'a')
    closeSync(this.#file)
    this.#file = next
    this.#size = 0
  }
}

const tailBytesMax = 1024 * 1024

/** Selects lines of the log. */
export interface LogQuery {
  readonly lines: number
  /** The cursor `next` from an earlier response. Only lines after it are returned. */
  readonly after?: string | undefined
  /** Only lines from this time on are returned. The time is in ISO 8601, in UTC. */
  readonly since?: string | undefined
  readonly process?: string | undefined
}

/**
 * Returns the last lines of a log, oldest first, and the cursor `next` for fetching later lines. A missing log has no lines.
 * @param isMain whether the query's `process` is the program's main process. If so, output lines that name no process are also returned
 */
export async function tailLog(
  path: string,
  { lines: linesMax, after, since, process }: LogQuery,
  isMain = false
): Promise<{ lines: string[]; next: string }> {
  const isWanted = (line: string): boolean =>
    (since === undefined || (/"time":"([^"]+)"/.exec(line)?.[1] ?? '') >= since) &&
    (process === undefined ||
      line.includes(`"process":"${process}"`) ||
      (isMain && /^(?!.*"process":).*"stream":/.test(line)))
  const [inode, offset] = after?.split('.').map(Number) ?? []
  const found = { lines: new Array<string>(), next: '' }
  for (const each of [path, rotatedLogPath(path)]) {
    const file = await open(each, 'r').catch(ignoreMissingFile)
    if (file === undefined) continue
    const isLast = await useAndClose(file, async () => {
      const { size, ino } = await file.stat()
      found.next ||= `${ino}.${size}`
      const start = ino === inode ? (offset ?? 0) : (after ?? since ?? process) ? 0 : Math.max(0, size - tailBytesMax)
      const lines: string[] = []
      for await (const line of start < size ? file.readLines({ start, end: size - 1 }) : [])
        if (line.startsWith('{') && isWanted(line) && lines.push(line) > linesMax) lines.shift()
      found.lines = [...lines, ...found.lines].slice(-linesMax)
      return ino === inode || start > 0 || found.lines.length === linesMax
    })
    if (isLast) break
  }
  return found
}
