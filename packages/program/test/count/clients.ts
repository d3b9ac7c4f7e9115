import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { countDatabase } from '../../src/count/server-inventory.js'
import type { SqlDialect } from '../../src/count/sql-dialects.js'

/**
 * Counts the rows of a database through its real command-line client. Returns one line for each part that could not be counted, and one for
 * each table. `~` marks a column whose values vary.
 */
export async function countRowsWithClient(
  dialect: SqlDialect,
  command: readonly string[],
  env: Record<string, string>
) {
  const start = async () => {
    const child = spawn('/usr/bin/env', command, { env: { PATH: '/usr/bin:/usr/sbin', ...env } })
    const exited = once(child, 'exit').then(() => ({ code: child.exitCode, signal: null, lastStderr: '', uptimeMs: 0 }))
    return { streams: child, exited, kill: () => exited }
  }
  const counted = await countDatabase({ dialect, start, signal: new AbortController().signal, bytesLeft: 1e6 }, 'db')
  const gaps = counted.flatMap(each => ('cause' in each ? `${each.name}: ${each.cause}` : []))
  const tables = counted.flatMap(each => ('tables' in each ? each.tables : []))
  const lines = tables.map(({ name, rows, parents, columns }) => {
    const cells = columns.map(each => `${each.name}${each.varies ? '~' : '='}${each.filled}`).toSorted()
    return [name, rows, ...cells, ...parents.map(each => `→${each}`)].join(' ')
  })
  return [...gaps, ...lines.toSorted()]
}
