import { PassThrough, Readable } from 'node:stream'
import { expect, it } from 'vitest'
import { countDatabase, excuseBrokenServers, listGapsForCrashedServers } from '../../src/count/server-inventory.js'
import type { DatabaseServerAccess } from '../../src/count/server-statements.js'
import { postgresqlDialect } from '../../src/count/sql-dialects.js'

const catalog = '["column","","notes","text","text"]\n["table","","notes"]\n["parent","","notes","auth","users"]\n'
const profile = {
  cells: 2,
  distinct: 2,
  commonest: 1,
  plain: 0,
  prefixes: [],
  checksum: 12,
  sample: [
    [5, 1],
    [7, 1]
  ],
  sampledBelow: 2 ** 32
}
const counts = ['[3,2,1]', '[2,2,1,0]', '[0,6,1,5]\n[0,8,1,7]']
const columns = [{ name: 'text', isKey: false, filled: 2, varies: true, profile }]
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
      silenceMs: 60_000,
      declared: [],
      ...more
    },
    'db'
  )
}

it('counts again after a failed statement, because the program may have dropped a table', async () => {
  expect(await count([`${catalog}["table","","dropped"]`, 3, catalog, ...counts])).toEqual([notes])
})

it.each([
  ['a third failure', [3, 3, 3], 'has failed'],
  ['a lost connection', [2], 'undecided'],
  ['a missing profile', [catalog, '[3,2,1]', ''], 'invalid response'],
  ['a prefix with a control character', [catalog, '[3,2,1]', '[2,2,1,0]\n["a\\u001b","2"]'], 'invalid response'],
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

it('profiles a server that cannot find prefixes', async () => {
  expect(await count([catalog, counts[0], 3, ...counts.slice(1)])).toEqual([notes])
})

it('has no verdict if a silent client runs no statement at the server', async () => {
  expect(await count([new PassThrough(), '0\n'], { silenceMs: 20 })).toMatchObject([
    { name: 'db', kind: 'undecided', cause: 'the database server has made no progress' }
  ])
})

it('waits for a silent client as long as the server runs its statement', async () => {
  const slow = new PassThrough()
  const lastAnswer = new Readable({
    read() {
      slow.end(catalog)
      this.push('1\n')
      this.push(null)
    }
  })
  expect(await count([slow, '1\n', '1\n', lastAnswer, ...counts], { silenceMs: 100 })).toEqual([notes])
})

it('reads the tables of PostgreSQL on an overlay only if their copy fits', async () => {
  const onOverlay = { measureRoomBytes: async () => 500 }
  expect(await count([catalog, '500\n', ...counts], onOverlay)).toEqual([notes])
  expect(await count([catalog, '501\n'], onOverlay)).toHaveProperty(
    '0.cause',
    'the disk has no room for a copy of the tables'
  )
})

it('a crash is a gap only for a process that had databases at the other count', () => {
  const other = { databases: ['db/shop', 'db2/shop'].map(name => ({ name, tables: [] })), gaps: [] }
  const gaps = listGapsForCrashedServers({ databases: [], gaps: [], crashed: ['db', 'worker'] }, other)
  expect(gaps).toMatchObject([{ name: 'db/shop', kind: 'undecided', cause: 'the database server has crashed' }])
  expect(excuseBrokenServers(gaps)).toMatchObject([{ kind: 'inapplicable' }])
})
