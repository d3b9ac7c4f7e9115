// packages/program/test/count/migrations.ts has the cases of moved and converted values, which run on real databases.

import { describe, expect, it } from 'vitest'
import {
  ColumnProfiler,
  compareInventories,
  describeFinding,
  hashText,
  isBlockingFinding,
  listUndeclaredLosses,
  nameSuggestsTemporaryData,
  validateDeclaredLosses,
  type DataInventory
} from '../src/index.js'

const range = (length, from = 0) => Array.from({ length }, (_, i) => from + i)
const texts = (word, length, from = 0) => range(length, from).map(i => `${word} ${i}`)

/** A table is a number of rows, or the values of its columns. */
function toTable([name, content]) {
  if (typeof content === 'number') return { name, rows: content, parents: [], columns: [] }
  const columns = Object.entries(content).map(([name, values]) => {
    const profiler = new ColumnProfiler()
    for (const each of values) profiler.add(`${each}`)
    return { name, ...profiler.finish() }
  })
  return { name, rows: Math.max(...columns.map(each => each.filled)), parents: [], columns }
}

function databases(all, gaps = {}): DataInventory {
  return {
    databases: Object.entries(all).map(([name, tables]) => ({ name, tables: Object.entries(tables).map(toTable) })),
    folders: new Map(),
    gaps: Object.entries(gaps).map(([name, kind]) => ({ name, kind, cause: 'of a fault' }))
  }
}

const app = tables => databases({ 'data/app.db': tables })
const posts = (length, from = 0) => ({ title: texts('post', length, from) })
const folders = files => ({ ...databases({}), folders: new Map(Object.entries(files)) })
const shards = files => Object.fromEntries(range(6).map(each => [`data/uploads/${each}`, files]))

/** The content of each file is its name. */
function files(all): DataInventory {
  const toDigests = names => names.map(name => range(3).map(() => hashText(name)))
  return {
    ...folders(Object.fromEntries(Object.entries(all).map(([path, names]) => [path, names.length]))),
    digests: new Map(Object.entries(all).map(([path, names]) => [path, toDigests(names)]))
  }
}

function listFindings(before, after, ...declared) {
  const { findings } = compareInventories(before, after, { declared })
  return findings.map(each => (isBlockingFinding(each) ? '' : `(${each.check}) `) + describeFinding(each))
}

describe('the count (R28)', () => {
  it.each([
    ['one row', app({ posts: 1204 }), app({ Posts: 1203 }), 'posts: 1,204 rows before, 1,203 after'],
    ['a small dropped table', app({ a: 999, b: 1 }), app({ a: 999 }), 'b: 1 row before, 0 after'],
    ['a deleted database', app({ posts: 1, empty: 0 }), databases({}), 'posts: 1 row before, 0 after'],
    ['emptied tokens', app({ api_tokens: 9 }), app({ api_tokens: 0 }), 'api_tokens: 9 rows before, 0 after'],
    [
      'a table beside a new one of its size',
      app({ posts: posts(9) }),
      app({ tags: { title: texts('tag', 9) } }),
      'posts: 9 rows before, 0 after'
    ],
    [
      'a table of numbers beside a new one with the same ids',
      app({ votes: { id: range(50), score: range(50).map(i => i % 5) } }),
      app({ plans: { id: range(50), price: range(50, 900) } }),
      'votes: 50 rows before, 0 after'
    ],
    [
      'rows of which only the ids are kept',
      app({ posts: { id: range(100), ...posts(100) } }),
      app({ posts: { id: range(60), ...posts(60) }, tombstones: { id: range(40, 60) } }),
      'posts: 100 rows before, 60 after'
    ],
    [
      'the table that falls short in a merge',
      app({ pages: posts(50, 100), posts: posts(100) }),
      app({ articles: posts(141) }),
      'pages: 50 rows before, 41 after'
    ],
    [
      'a new database beside the old one',
      app({ posts: 7 }),
      databases({ 'data/app.db': { posts: 7 }, 'data/new.db': { posts: 0 } }),
      'posts: 7 rows before, 0 after'
    ],
    [
      'a wipe after a backup',
      app({ posts: posts(7) }),
      databases({ 'data/app.db.bak': { posts: posts(7) }, 'data/app.db': { posts: 0 } }),
      'posts: 7 rows before, 0 after'
    ],
    [
      'a reset column',
      app({ posts: posts(10) }),
      app({ posts: { title: range(10).fill('untitled') } }),
      'posts.title: 10 filled cells varied before, and are all equal after'
    ],
    [
      'one table in two databases',
      databases({ a: { posts: 5 }, b: { posts: 6 } }),
      databases({ a: { posts: 1 }, b: { posts: 0 } }),
      'posts: 11 rows before, 1 after'
    ],
    [
      'deleted uploads',
      folders({ data: 2, 'data/uploads': 3 }),
      folders({ data: 2 }),
      'data/uploads: 3 files before, 0 after'
    ],
    ['one file', folders({ 'data/a': 100 }), folders({ 'data/a': 99 }), 'data/a: 100 files before, 99 after'],
    ['uploads in a folder each', folders(shards(1)), folders({}), 'data/uploads: 6 files before, 0 after'],
    ['uploads in many full folders', folders(shards(9)), folders(shards(1)), 'data/uploads: 54 files before, 6 after'],
    [
      'a small folder beside a large one',
      folders({ 'data/a': 5, 'data/b': 999 }),
      folders({ 'data/b': 999 }),
      'data/a: 5 files before, 0 after'
    ],
    [
      'files beside as many new ones',
      files({ 'data/a': texts('a', 5) }),
      files({ 'data/b': texts('b', 5) }),
      'data/a: 5 files before, 0 after'
    ]
  ])('stops at %s', (_, before, after, loss) => {
    expect(listFindings(before, after)).toEqual([loss])
  })

  it.each([
    ['a renamed table', app({ posts: posts(100) }), app({ articles: posts(100) })],
    ['a renamed table that gains rows', app({ posts: posts(2000) }), app({ articles: posts(2001) })],
    [
      'rows that move to two new tables',
      app({ posts: posts(100) }),
      app({ posts: posts(50), pages: posts(30, 50), drafts: posts(20, 80) })
    ],
    [
      'two small tables that join a large one',
      app({ a: posts(2), b: posts(3, 2), c: posts(20_000, 5) }),
      app({ c: posts(20_005) })
    ],
    [
      'a column that fills one with a default',
      app({ posts: { ...posts(20), name: range(20).fill('none') } }),
      app({ posts: { name: texts('post', 20) } })
    ],
    ['nine cells that become equal', app({ posts: posts(9) }), app({ posts: { title: range(9).fill('untitled') } })],
    [
      'the moved databases of two tenants',
      databases({ a: { posts: 5 }, b: { posts: 60 } }),
      databases({ 'new/a': { posts: 5 }, 'new/b': { posts: 60 } })
    ],
    [
      'the database of a new tenant',
      databases({ a: { posts: 5 }, b: { posts: 6 } }),
      databases({ a: { posts: 5 }, b: { posts: 6 }, c: { posts: 0 } })
    ],
    [
      'a further database with one namesake',
      app({ meta: 5, posts: 5 }),
      databases({ 'data/app.db': { meta: 5, posts: 5 }, other: { meta: 1 } })
    ],
    [
      'rows that move to an archive',
      app({ posts: posts(9) }),
      databases({ 'data/app.db': { posts: posts(5) }, archive: { posts: posts(4, 5) } })
    ],
    ['moved files without digests', folders({ 'data/a': 50 }), folders({ 'media/b': 50 })],
    [
      'files that move along a chain of folders',
      files({ a: texts('a', 5), b: texts('b', 5) }),
      files({ b: texts('a', 5), c: texts('b', 5) })
    ]
  ])('passes %s', (_, before, after) => {
    expect(listFindings(before, after)).toEqual([])
  })

  it.each([
    ['sessions', app({ user_sessions: 900 }), app({}), '(temporaryData) user_sessions: 900 rows before, 0 after'],
    [
      'the table of a migration tool',
      app({ django_migrations: 9 }),
      app({ django_migrations: 2 }),
      '(temporaryData) django_migrations: 9 rows before, 2 after'
    ],
    [
      'a deleted backup',
      databases({ 'data/app.db': { posts: 9 }, 'data/app.db.bak': { posts: 8 } }),
      app({ posts: 9 }),
      '(temporaryData) posts: 8 rows before, 0 after'
    ],
    ['cached files', folders({ 'data/cache': 9 }), folders({}), '(temporaryData) data/cache: 9 files before, 0 after'],
    [
      'files that a new database has imported',
      folders({ 'data/app': 9 }),
      app({ notes: 9 }),
      '(replacedData) data/app: 9 files before, 0 after, replaced by data/app.db'
    ],
    [
      'the assets of an old version',
      files({ 'ui/1.0': texts('a', 5) }),
      files({ 'ui/2.0': texts('b', 6) }),
      '(replacedData) ui/1.0: 5 files before, 0 after, replaced by ui/2.0'
    ]
  ])('only reports %s', (_, before, after, warning) => {
    expect(listFindings(before, after)).toEqual([warning])
  })

  it.each([
    [undefined, 'unreadable', ['unreadable']],
    [undefined, 'undecided', ['countUndecided']],
    [undefined, 'inapplicable', ['countInapplicable']],
    ['unreadable', 'unreadable', ['countInapplicable']],
    ['unreadable', undefined, ['countInapplicable']],
    ['inapplicable', 'undecided', ['countInapplicable']],
    ['undecided', 'unreadable', ['countUndecided', 'countInapplicable']]
  ])('judges a database that is %s before and %s after', (before, after, checks) => {
    const count = kind => (kind === undefined ? databases({ a: { posts: 5 } }) : databases({}, { a: kind }))
    const { findings, counted } = compareInventories(count(before), count(after), { declared: [] })
    expect([findings.map(each => each.check), counted.rows]).toEqual([checks, 0])
  })

  it.each([
    [100, 10],
    [100, 60],
    [100, 90],
    [3, 2]
  ])(
    'passes %i values that become references to a lookup table of %i, and stops without the references',
    (rows, names) => {
      const [ids, authors] = [range(rows).map(i => i % names), { name: texts('author', names) }]
      const before = app({ books: { ...posts(rows), author: ids.map(id => `author ${id}`) } })
      const stops = books => listFindings(before, app({ books, authors })).some(each => !each.startsWith('('))
      expect([stops({ ...posts(rows), author_id: ids }), stops(posts(rows))]).toEqual([false, true])
    }
  )

  it('finds a loss beside a part that it has not counted', () => {
    expect(
      listFindings(databases({ a: { posts: 5 }, ab: { users: 6 } }), databases({}, { a: 'inapplicable' }))
    ).toEqual(['users: 6 rows before, 0 after', '(countInapplicable) a: not counted, because of a fault'])
  })

  it('lists an undeclared loss before the declared ones', () => {
    const losses = listFindings(folders({ 'data/thumbs': 900, data: 4 }), folders({}), 'data/thumbs')
    expect(losses).toEqual(['data: 4 files before, 0 after', 'data/thumbs: 900 files before, 0 after'])
  })

  it('names 500 losses so that one release can declare them all', () => {
    const names = ['users', ...range(499).map(i => `stats_${i}`)]
    const [before, after] = [app(Object.fromEntries([...names, 'a'].map(name => [name, 5]))), app({})]
    const { findings } = compareInventories(before, after, { declared: ['a'] })
    const declared = findings.map(each => each.subject)
    expect(declared).toContain('users')
    expect(validateDeclaredLosses(declared)).toBeUndefined()
    expect(listUndeclaredLosses(compareInventories(before, after, { declared }), { declared })).toEqual([])
  })

  it('recognises temporary data only by whole words', () => {
    const temporary = ['page_cache', 'UserSessions', 'data/tmp/a', 'data/.cache', 'temp2']
    const lasting = ['api_tokens', 'audit_log', 'jobs', 'geocaches', 'possessions', 'templates', 'bird_migrations']
    expect([...temporary, ...lasting].filter(nameSuggestsTemporaryData)).toEqual(temporary)
  })
})
