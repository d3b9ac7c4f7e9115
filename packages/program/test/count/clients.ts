import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { countDatabase } from '../../src/count/server-inventory.js'
import type { Dialect } from '../../src/count/sql-dialects.js'

/** Counts a database through a real client. Returns the cause of a gap, or a line for each table, in which `~` marks a column that varies. */
export async function countThrough(dialect: Dialect, words: readonly string[], env: Record<string, string>) {
  const start = async () => {
    const child = spawn('/usr/bin/env', words, { env: { PATH: '/usr/bin:/usr/sbin', ...env } })
    const exited = once(child, 'exit').then(() => ({ code: child.exitCode, signal: null, lastStderr: '', uptimeMs: 0 }))
    return { streams: child, exited, kill: () => exited }
  }
  const counted = await countDatabase({ dialect, start, signal: new AbortController().signal, bytesLeft: 1e6 }, 'db')
  if ('cause' in counted) return counted.cause
  const lines = counted.tables.map(({ name, rows, parents, columns }) => {
    const cells = columns.map(each => `${each.name}${each.varies ? '~' : '='}${each.filled}`).toSorted()
    return [name, rows, ...cells, ...parents.map(each => `→${each}`)].join(' ')
  })
  return lines.toSorted()
}
