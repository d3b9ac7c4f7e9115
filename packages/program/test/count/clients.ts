import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { listDeclaredRows, type DataInventory } from '@instar/formats'
import { countDatabase } from '../../src/count/server-inventory.js'
import type { SqlDialect } from '../../src/count/sql-dialects.js'

type Client = [dialect: SqlDialect, command: readonly string[], env: Record<string, string>]

/** Counts a database through its real command-line client. */
export async function takeInventoryWithClient(
  [dialect, command, env]: Client,
  declared: readonly string[]
): Promise<DataInventory> {
  const start = async () => {
    const child = spawn('/usr/bin/env', command, { env: { PATH: '/usr/bin:/usr/sbin', ...env } })
    const exited = once(child, 'exit').then(() => ({ code: child.exitCode, signal: null, lastStderr: '', uptimeMs: 0 }))
    return { streams: child, exited, kill: () => exited }
  }
  const limits = { signal: new AbortController().signal, bytesLeft: 1e7, silenceMs: 60_000 }
  const counted = await countDatabase({ dialect, start, declared: listDeclaredRows(declared), ...limits }, 'db')
  return {
    databases: counted.filter(each => 'tables' in each),
    gaps: counted.filter(each => 'cause' in each),
    folders: new Map()
  }
}

/**
 * Returns one line for each part of a database that could not be counted, and one for each table. `~` marks a column whose values vary, and
 * `?` a filled column without a profile.
 */
export async function countRowsWithClient(...client: Client) {
  const inventory = await takeInventoryWithClient(client, [])
  const gaps = inventory.gaps.map(each => `${each.name}: ${each.cause}`)
  const tables = inventory.databases.flatMap(each => each.tables)
  const lines = tables.map(({ name, rows, parents, columns }) => {
    const cells = columns
      .map(each => `${each.name}${each.varies ? '~' : '='}${each.filled}${each.filled > 0 && !each.profile ? '?' : ''}`)
      .toSorted()
    return [name, rows, ...cells, ...parents.map(each => `→${each}`)].join(' ')
  })
  return [...gaps, ...lines.toSorted()]
}
