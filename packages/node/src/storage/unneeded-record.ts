import { readFile } from 'node:fs/promises'
import { maybeParseJson } from '@instar/core'
import { replaceFile } from '@instar/disk'

/**
 * Stores the time at which each bundle became unused, so that a restart does not reset the retention period. Losing this file only delays
 * the removal of bundles.
 */
export class UnneededRecord {
  readonly #path: string

  constructor(path: string) {
    this.#path = path
  }

  async read(): Promise<ReadonlyMap<string, number>> {
    const text = await readFile(this.#path, 'utf8').catch(() => '[]')
    const parsed = maybeParseJson(text)
    return new Map(Array.isArray(parsed) ? (parsed as unknown[]).filter(isEntry) : [])
  }

  /** Adds newly unused bundles to the record, and drops bundles that are needed again. */
  async remember(found: ReadonlyArray<{ readonly kind: string; readonly name: string }>, nowMs: number): Promise<void> {
    const known = await this.read()
    const entries = found.flatMap(({ kind, name }) =>
      kind === 'bundle' ? [[name, known.get(name) ?? nowMs] as const] : []
    )
    await replaceFile(this.#path, new TextEncoder().encode(JSON.stringify(entries)), 0o600)
  }
}

function isEntry(value: unknown): value is [string, number] {
  return Array.isArray(value) && typeof value[0] === 'string' && typeof value[1] === 'number'
}
