import { closeSync, fstatSync, mkdirSync, openSync, renameSync, writeSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { closing, toPrintableJson } from '@instar/core'
import { pino, type Logger } from 'pino'

/** When the log is larger than this, it is renamed to `log.1`. An older `log.1` is deleted. */
const bytesMaxDefault = 32 * 1024 * 1024

/** Opens the log of a peer, which consists of JSON lines. A restart continues the same file. `onLine` gets each line too. */
export function openLog(path: string, bytesMax = bytesMaxDefault, onLine?: (line: string) => void): Logger {
  const file = new LogFile(path, bytesMax)
  const write = (line: string): void => {
    file.write(line)
    onLine?.(line)
  }
  const level = process.env['INSTAR_LOG'] ?? 'info'
  return pino({ level, base: null, timestamp: pino.stdTimeFunctions.isoTime }, { write })
}

function beforeLog(path: string): string {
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
      // A failed log write cannot be logged. If the disk is full, the status reports the resulting problems.
      this.#isTorn = true
    }
  }

  #rotate(): void {
    renameSync(this.#path, beforeLog(this.#path))
    const next = openSync(this.#path, 'a')
    closeSync(this.#file)
    this.#file = next
    this.#size = 0
  }
}

const tailBytesMax = 1024 * 1024

/** Returns the last lines of a log, oldest first. Empty if the log does not exist. */
export async function tailOf(path: string, linesMax: number): Promise<readonly string[]> {
  const lines = await lastLines(path, linesMax)
  if (lines.length === linesMax) return lines
  return [...(await lastLines(beforeLog(path), linesMax - lines.length)), ...lines]
}

async function lastLines(path: string, linesMax: number): Promise<readonly string[]> {
  const file = await open(path, 'r').catch(() => undefined)
  if (file === undefined) return []
  return closing(file, async () => {
    const { size } = await file.stat()
    const length = Math.min(size, tailBytesMax)
    const { buffer } = await file.read(Buffer.alloc(length), 0, length, size - length)
    const lines = buffer
      .toString('utf8')
      .split('\n')
      .filter(line => line !== '')
    return lines.slice(-linesMax)
  })
}
