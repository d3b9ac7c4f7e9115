import { describeFinding, nameSuggestsTemporaryData } from '../src/index.js'
import { describe, expect, it } from 'vitest'
import { compareInventories } from '../src/health/find-losses.js'
import type { DataInventory, TableInventory } from '../src/health/inventory.js'

type Tables = Record<string, number | Partial<TableInventory>>

function databases(all: Record<string, Tables>, ...gaps: string[]): DataInventory {
  const toTable = ([name, table]: [string, Tables[string]]) => ({
    name,
    rows: 100,
    parents: [],
    columns: [],
    ...(typeof table === 'number' ? { rows: table } : table)
  })
  return {
    databases: Object.entries(all).map(([name, tables]) => ({ name, tables: Object.entries(tables).map(toTable) })),
    folders: new Map(),
    gaps: gaps.map(name => ({ name, cause: 'the time ran out' }))
  }
}

const app = (tables: Tables) => databases({ 'data/app.db': tables })
const folders = (files: Record<string, number>) => ({ ...databases({}), folders: new Map(Object.entries(files)) })
const email = (filled: number, varies = true) => ({ columns: [{ name: 'email', filled, varies }] })
const alike = (rows: number) => ({ rows, ...email(rows) })
const child = (rows: number, parent = 'posts') => ({ rows, parents: [parent] })
const shards = (files: number) => Object.fromEntries([1, 2, 3, 4, 5, 6].map(each => [`data/uploads/${each}`, files]))

function listLosses(before: DataInventory, after: DataInventory, ...declared: string[]): string[] {
  return compareInventories(before, after, { declared }).findings.map(describeFinding)
}

describe('the count (R28)', () => {
  it.each<[string, DataInventory, DataInventory, string]>([
    ['an emptied table', app({ comments: 1204 }), app({ comments: 0 }), 'comments: 1,204 rows before, 0 after'],
    ['exactly a tenth of the rows', app({ posts: 100 }), app({ Posts: 90 }), 'posts: 100 rows before, 90 after'],
    [
      'a loss in the database of a job board',
      databases({ 'db/jobs': { ads: 9 } }),
      databases({}),
      'ads: 9 rows before, 0 after'
    ],
    [
      'a cascade beside a new table with one row',
      app({ posts: 200, comments: child(20) }),
      app({ posts: 199, settings: 1, comments: child(0) }),
      'comments: 20 rows before, 0 after'
    ],
    [
      'a column of NULLs beside a new table with one row',
      app({ users: email(100) }),
      app({ users: { ...email(0), rows: 99 }, settings: 1 }),
      'users.email: 100 filled cells before, 0 after'
    ],
    ['a deleted database', app({ posts: 1, empty: 0 }), databases({}), 'posts: 1 row before, 0 after'],
    ['half of all rows in a dropped table', app({ a: 50, b: 50 }), app({ a: 50 }), 'b: 50 rows before, 0 after'],
    [
      'a new database beside the old one',
      app({ posts: 7 }),
      databases({ 'data/app.db': { posts: 7 }, 'data/new.db': { posts: 0 } }),
      'posts: 7 rows before, 0 after'
    ],
    [
      'a wipe after a backup',
      app({ posts: 7 }),
      databases({ 'data/app.db.bak': { posts: 7 }, 'data/app.db': { posts: 0 } }),
      'posts: 7 rows before, 0 after'
    ],
    [
      'a cascade from a renamed table',
      app({ posts: 50, comments: child(50), users: 999 }),
      app({ articles: 50, comments: child(0, 'articles'), users: 999 }),
      'comments: 50 rows before, 0 after'
    ],
    [
      'a cascade from a table whose rows have all moved',
      app({ posts: 50, comments: child(20) }),
      app({ posts: 0, articles: 50, comments: child(0) }),
      'comments: 20 rows before, 0 after'
    ],
    [
      'a column of NULLs, although a new table has as many rows',
      app({ users: email(100) }),
      app({ users: email(0), profiles: 100 }),
      'users.email: 100 filled cells before, 0 after'
    ],
    [
      'a reset column',
      app({ users: email(10) }),
      app({ users: email(10, false) }),
      'users.email: 10 filled cells varied before, and are all equal after'
    ],
    [
      'a loss beside a table that grows by as many rows, without profiles',
      app({ users: { ...email(5), rows: 5 }, roles: 0 }),
      app({ users: 0, roles: { ...email(5), rows: 5 } }),
      'users: 5 rows before, 0 after'
    ],
    [
      '99 rows beside a large table that gains 99',
      app({ a: alike(99), b: alike(20_000) }),
      app({ a: alike(0), b: alike(20_099) }),
      'a: 99 rows before, 0 after'
    ],
    [
      '100 rows beside a large table with other columns that gains 100',
      app({ a: alike(100), b: 20_000 }),
      app({ a: alike(0), b: 20_100 }),
      'a: 100 rows before, 0 after'
    ],
    [
      'two tables that lose as many rows as one table gains',
      app({ a: alike(100), b: alike(100), c: alike(20_000) }),
      app({ a: alike(0), b: alike(0), c: alike(20_100) }),
      'b: 100 rows before, 0 after'
    ],
    [
      'one table in two databases',
      databases({ a: { posts: 5 }, b: { posts: 6 } }),
      databases({ a: { posts: 1 }, b: { posts: 0 } }),
      'posts: 11 rows before, 1 after'
    ],
    [
      'a loss beside a gap',
      databases({ a: { posts: 5 }, ab: { users: 6 } }),
      databases({}, 'a'),
      'users: 6 rows before, 0 after'
    ],
    [
      'deleted uploads',
      folders({ data: 2, 'data/uploads': 3 }),
      folders({ data: 2 }),
      'data/uploads: 3 files before, 0 after'
    ],
    ['uploads in a folder each', folders(shards(1)), folders({}), 'data/uploads: 6 files before, 0 after'],
    ['uploads in many full folders', folders(shards(9)), folders(shards(1)), 'data/uploads: 54 files before, 6 after'],
    [
      'a small folder beside a large one',
      folders({ 'data/a': 5, 'data/b': 999 }),
      folders({ 'data/b': 999 }),
      'data/a: 5 files before, 0 after'
    ]
  ])('finds %s', (_, before, after, loss) => {
    expect(listLosses(before, after)).toEqual([loss])
  })

  it.each<[string, DataInventory, DataInventory]>([
    ['under a tenth of the rows', app({ posts: 100 }), app({ posts: 91 })],
    ['a renamed table', app({ posts: 100 }), app({ articles: 100 })],
    ['a table that is split in two', app({ posts: 100 }), app({ pages: 30, articles: 70 })],
    ['rows that move to two new tables', app({ posts: 100 }), app({ posts: 50, pages: 30, drafts: 20 })],
    [
      '100 rows that move into a large table',
      app({ a: alike(100), b: alike(20_000) }),
      app({ a: alike(0), b: alike(20_100) })
    ],
    ['a column that moves to a new table', app({ users: email(80) }), app({ users: email(0), addresses: email(80) })],
    [
      'a deleted backup',
      databases({ 'data/app.db': { posts: 9 }, 'data/app.db.bak': { posts: 9 } }),
      app({ posts: 9 })
    ],
    ['a dropped column', app({ users: email(80) }), app({ users: 100 })],
    ['a dropped table with under half of all rows', app({ a: 51, b: 50 }), app({ a: 51 })],
    ['nine cells that become equal', app({ users: email(9) }), app({ users: email(9, false) })],
    ['purged sessions and jobs', app({ posts: 1, user_sessions: 900, jobs: 5 }), app({ posts: 1, jobs: 0 })],
    [
      'tombstones, whose children and grandchildren go',
      app({ posts: 100, comments: child(20), likes: child(9, 'comments') }),
      app({ posts: 60, tombstones: 40, comments: child(5), likes: child(1, 'comments') })
    ],
    [
      'the moved databases of two tenants',
      databases({ a: { posts: 5 }, b: { posts: 60 } }),
      databases({ 'new/a': { posts: 5 }, 'new/b': { posts: 60 } })
    ],
    ['a count that has failed', app({ posts: 100 }), databases({}, '')],
    ['rows that may have moved to an uncounted server', app({ posts: 100 }), databases({}, 'db')],
    ['a folder of two files', folders({ data: 2 }), folders({})],
    ['moved files, and one deleted file', folders({ data: 1, 'data/a': 50 }), folders({ 'media/b': 50 })]
  ])('passes %s', (_, before, after) => {
    expect(listLosses(before, after)).toEqual([])
  })

  it('blames no other table for the rows of a declared one', () => {
    const losses = listLosses(app({ events: 900, posts: 10 }), app({ pages: 4, articles: 7 }), 'events')
    expect(losses).toEqual(['events: 900 rows before, 0 after'])
  })

  it('lists an undeclared loss before the declared ones', () => {
    const losses = listLosses(folders({ 'data/thumbs': 900, data: 4 }), folders({}), 'data/thumbs')
    expect(losses).toEqual(['data: 4 files before, 0 after', 'data/thumbs: 900 files before, 0 after'])
  })

  it('reports only the data that it has compared, and names each gap once', () => {
    const before = databases({ a: { posts: 5, sessions: 3 }, b: { users: 6 } }, 'c')
    expect(compareInventories(before, databases({ a: { posts: 5 } }, 'b', 'c'), { declared: [] })).toEqual({
      counted: { tables: 1, rows: 5, files: 0 },
      gaps: ['c was not counted, because the time ran out', 'b was not counted, because the time ran out'],
      findings: []
    })
  })

  it('skips short words only as whole words', () => {
    const transient = ['objectcache', 'mw_job', 'ActivityLogs', 'data/tmp/a', 'search_indexes', 'log2']
    const lasting = ['blog_posts', 'catalog', 'logins', 'blocks', 'templates', 'data/logos']
    expect([...transient, ...lasting].filter(nameSuggestsTemporaryData)).toEqual(transient)
  })
})
