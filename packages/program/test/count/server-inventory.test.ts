import { PassThrough, Readable } from 'node:stream'
import { expect, it } from 'vitest'
import {
  countDatabase,
  type DatabaseServerAccess,
  listGapsForCrashedServers
} from '../../src/count/server-inventory.js'
import { postgresqlDialect } from '../../src/count/sql-dialects.js'

const catalog = '["column","","notes","text","text"]\n["table","","notes"]\n["parent","","notes","auth","users"]\n'
const columns = [{ name: 'text', filled: 2, varies: true }]
const notes = { name: 'db', tables: [{ name: 'notes', rows: 3, declared: [], parents: ['auth.users'], columns }] }

/** Each client prints the next response, or ends with it as its exit code. */
function count(responses: ReadonlyArray<string | number | Readable>, more: Partial<DatabaseServerAccess> = {}) {
  const left = [...responses]
  const start = async () => {
    const response = left.shift()!
    const code = typeof response === 'number' ? response : 0
    const exited = Promise.resolve({ code, signal: null, lastStderr: 'secret', uptimeMs: 0 })
    const stdout = response instanceof Readable ? response : Readable.from([Buffer.from(String(response))])
    return {
      streams: { stdin: new PassThrough(), stdout, stderr: Readable.from(['secret']) },
      exited,
      kill: () => exited
    }
  }
  return countDatabase(
    {
      dialect: postgresqlDialect,
      start,
      signal: new AbortController().signal,
      bytesLeft: 1000,
      cellsLeft: 0,
      declared: [],
      ...more
    },
    'db'
  )
}

it('counts again after a failed statement, because the program may have dropped a table', async () => {
  expect(await count([`${catalog}["table","","dropped"]`, 3, catalog, '[3,2,1]'])).toEqual([notes])
})

it.each([
  ['a second failure', [3, 3], 'has failed'],
  ['a refused login', [71], 'accepts no login'],
  ['a catalog that is no JSON', ['secret'], 'invalid response'],
  ['a long name', [`["table","","${'secret'.repeat(11)}"]`], 'invalid response'],
  ['a missing line', [catalog, ''], 'invalid response'],
  ['a further line', [catalog, '[3,2,1]\n[1]'], 'invalid response'],
  ['a missing number', [catalog, '[3,2]'], 'invalid response'],
  ['a negative number', [catalog, '[-3,2,1]'], 'invalid response'],
  ['too much output', [catalog, `[3,2,1]${'\n'.repeat(950)}`], 'too many']
])('%s becomes a gap that quotes no output (R23)', async (_, responses, words) => {
  const text = JSON.stringify(await count(responses))
  expect(text).toContain(words)
  expect(text).not.toContain('secret')
})

it.each([
  ['a failure', 3],
  ['a missing line', ''],
  ['a prefix with a control character', '[2,1,9]\n["a\\u001b","2"]']
])('keeps the counts after %s in the profiles', async (_, response) => {
  expect(await count([catalog, '[3,2,1]', response], { cellsLeft: 3 })).toEqual([notes])
})

it('ends at its signal, although a process keeps the output open', async () => {
  const late = new AbortController()
  const silent = new Readable({ read: () => late.abort() })
  expect(await count([silent], { signal: late.signal })).toEqual([{ name: 'db', cause: 'the count ran out of time' }])
})

it('reads the tables of PostgreSQL on an overlay only if their copy fits', async () => {
  const onOverlay = { measureRoomBytes: async () => 500 }
  expect(await count([catalog, '500\n', '[3,2,1]'], onOverlay)).toEqual([notes])
  expect(await count([catalog, '501\n'], onOverlay)).toHaveProperty(
    '0.cause',
    'the disk has no room for a copy of the tables'
  )
})

it('a crash is a gap only for a process that had databases at the other count', () => {
  const other = { databases: ['db/shop', 'db2/shop'].map(name => ({ name, tables: [] })), gaps: [] }
  expect(listGapsForCrashedServers({ databases: [], gaps: [], crashed: ['db', 'worker'] }, other)).toEqual([
    { name: 'db/shop', cause: 'the database server has crashed' }
  ])
})
