import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { compareInventories, describeFinding, listDeclaredRows } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import { countFilesAndRows } from '../../src/count/count-files.js'
import { parseCounterOutputLine, toDataInventory, type CounterOutputLine } from '../../src/count/counter-output.js'
import { createTree } from '../jobs.js'
import { expectFindingsOfMigrations } from './migrations.js'
import { needs } from '../../../../test/fixtures/needs.js'

const numbers = (count: number) =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${count}) SELECT i FROM n`

function listLines(path: string, foldersMax = 100, names: readonly string[] = []): CounterOutputLine[] {
  const [lines, declared] = [new Array<CounterOutputLine>(), listDeclaredRows(names)]
  countFilesAndRows({ folders: [{ name: 'data', path }], databases: [], declared, foldersMax }, line =>
    lines.push(parseCounterOutputLine(JSON.stringify(line))!)
  )
  return lines
}

const count = (path: string, foldersMax?: number) => toDataInventory(listLines(path, foldersMax), ['data'])
const listTables = (path: string) => count(path).databases.flatMap(each => each.tables)
const listRows = (path: string) => listTables(path).map(({ name, rows }) => `${name} ${rows}`)

/** Returns a folder with the database `app`, as a crash after these statements leaves it. */
function crashAfter(sql: string): string {
  const [live, copy] = [createTree(), createTree()]
  const database = new DatabaseSync(join(live, 'app'), { defensive: false })
  database.exec(`PRAGMA synchronous = OFF; ${sql}`)
  cpSync(live, copy, { recursive: true })
  database.close()
  return copy
}

function writeFiles(paths: string, root = createTree()): string {
  for (const path of paths.split(' ').map(each => join(root, each))) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, basename(path))
  }
  return root
}

it('counts rows, filled cells and their variety, and leaves out generated columns', () => {
  const root = crashAfter(`CREATE TABLE Users (id PRIMARY KEY);
    CREATE TABLE "a""b" (user REFERENCES users, "order" COLLATE NOCASE, same, twice AS (2 * same));
    INSERT INTO "a""b" VALUES (NULL, 'a', 0), (NULL, 'A', 0), (NULL, '', '')`)
  expect(listTables(root)[1]).toMatchObject({
    name: 'a"b',
    rows: 3,
    parents: ['Users'],
    columns: [
      { name: 'user', filled: 0, varies: false },
      { name: 'order', filled: 2, varies: true },
      { name: 'same', filled: 2, varies: false }
    ]
  })
})

it('judges migrations by the rows and values that SQLite has stored (R28)', async () => {
  const root = createTree()
  const database = new DatabaseSync(join(root, 'app'))
  onTestFinished(() => database.close())
  database.exec('PRAGMA synchronous = OFF')
  await expectFindingsOfMigrations({
    run: sql => database.exec(sql),
    count: async declared => toDataInventory(listLines(root, 100, declared), ['data'])
  })
})

it.for(['WAL', 'DELETE', 'PERSIST'])('sees the committed rows after a crash in mode %s, and changes no file', mode => {
  const root = crashAfter(`PRAGMA journal_mode = ${mode}; PRAGMA cache_size = 1;
    CREATE TABLE t AS ${numbers(20_000)}; BEGIN; DELETE FROM t WHERE i % 2`)
  rmSync(join(root, 'app-shm'), { force: true })
  const load = () => readdirSync(root).map(name => readFileSync(join(root, name), 'base64'))
  const before = load()
  expect(listRows(root)).toEqual(['t 20000'])
  expect(load()).toEqual(before)
  expect(count(root).folders.get('data')).toBe(0)
})

it("needs none of the program's collations, functions and modules", () => {
  const root =
    crashAfter(`CREATE TABLE t (a COLLATE NOCASE UNIQUE, b, c AS (lower(a))); INSERT INTO t VALUES (1, 1), (2, 2);
    CREATE TABLE keyed (a COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID; INSERT INTO keyed ${numbers(3000)};
    CREATE VIEW v AS SELECT lower(a) FROM t; CREATE VIRTUAL TABLE vectors USING rtree(id, x, y);
    CREATE VIRTUAL TABLE docs USING fts5(a); CREATE TABLE docs_authors (a); ANALYZE; PRAGMA writable_schema = ON;
    UPDATE sqlite_schema SET sql = replace(replace(replace(sql, 'NOCASE', 'own'), 'lower', 'own'), 'rtree', 'own')`)
  expect(listRows(root)).toEqual(['docs_authors 0', 'keyed 3000', 't 2'])
  expect(count(root).gaps.map(each => each.name)).toEqual(['data/app/keyed.*'])
})

it('counts a table with the most columns that SQLite allows', () => {
  const root = crashAfter(`CREATE TABLE t AS SELECT ${Array.from({ length: 2000 }, (_, i) => `1 AS c${i}`).join()}`)
  expect(listTables(root)[0]?.columns.filter(each => each.filled === 1)).toHaveLength(2000)
})

// macOS refuses a file name that is not UTF-8.
it('opens a file with any name, and shows no control character', needs('Linux'), () => {
  const root = crashAfter('CREATE TABLE t (a)')
  renameSync(join(root, 'app'), Buffer.from(`${root}/a%#\xff\n`, 'latin1'))
  expect(count(root).databases).toMatchObject([{ name: 'data/a%#\ufffd?', tables: [{ name: 't' }] }])
})

it('reports an unreadable database as a gap, and counts the others', () => {
  const root = crashAfter('CREATE TABLE t (a)')
  writeFileSync(join(root, 'bad'), 'SQLite format 3\0'.padEnd(512))
  expect(count(root)).toMatchObject({ databases: [{ name: 'data/app' }], gaps: [{ name: 'data/bad' }] })
})

it('reports a database that is damaged only after the migration as a loss', () => {
  const root = crashAfter(`CREATE TABLE t AS ${numbers(20_000)}`)
  const before = count(root)
  truncateSync(join(root, 'app'), 8192)
  const list = (...both) => compareInventories(...both, { declared: [] }).findings.map(each => each.check)
  expect(list(before, count(root))).toEqual(['unreadable'])
  expect(list(count(root), count(root))).toEqual(['countInapplicable'])
  expect(list(count(root), before)).toEqual(['countInapplicable'])
})

it('has no verdict on a database at which the counter ends', () => {
  const lines = listLines(crashAfter('CREATE TABLE t (a)')).filter(each => each.kind !== 'database')
  expect(toDataInventory(lines, ['data']).gaps).toMatchObject([{ name: 'data/app', kind: 'undecided' }])
})

it('follows files by their content, so that new files hide no deleted ones', () => {
  const before = count(writeFiles('uploads/a uploads/b uploads/c'))
  const list = (paths: string) =>
    compareInventories(before, count(writeFiles(paths)), { declared: [] }).findings.map(describeFinding)
  expect(list('media/a media/b other/c')).toEqual([])
  expect(list('assets/x assets/y assets/z')).toEqual(['data/uploads: 3 files before, 0 after'])
  expect(list('media/a.gz media/b.gz media/c.gz')).toEqual([
    'data/uploads: 3 files before, 0 after, replaced by data/media'
  ])
})

it('only reports temporary files that lie beside other files', () => {
  const [before, after] = [count(writeFiles('a b c x.tmp app.lock')), count(writeFiles('a b c'))]
  expect(compareInventories(before, after, { declared: [] }).findings).toMatchObject([{ check: 'temporaryData' }])
})

it('follows no link', () => {
  const [root, other] = [createTree(), crashAfter('CREATE TABLE t (a)')]
  symlinkSync(other, join(root, 'folder'))
  symlinkSync(join(other, 'app'), join(root, 'file'))
  expect(count(root)).toMatchObject({ databases: [], folders: new Map([['data', 0]]), gaps: [] })
})

it.for([
  'db/PG_VERSION db/base/1/2',
  'db/ibdata1 db/shop/items.ibd',
  'CURRENT MANIFEST-000002 OPTIONS-000005 000004.sst',
  'appendonlydir/a.aof.1.base.rdb appendonlydir/a.aof.1.incr.aof appendonlydir/a.aof.manifest',
  'member/wal/0-0.wal member/snap/1-1.snap'
])('counts the uploads, but not %s', paths => {
  const { folders } = count(writeFiles(`uploads/a uploads/b ${paths}`))
  expect([...folders].filter(([, files]) => files > 0)).toEqual([['data/uploads', 2]])
})

it('reports a database that it cannot read, even if only the new release marks its folder', () => {
  const blocks = 'wal/1 a/meta.json a/chunks/1 b/chunks/1'
  const [before, after] = [count(writeFiles(blocks)), count(writeFiles(`${blocks} chunks_head/1`))]
  expect(compareInventories(before, after, { declared: [] })).toMatchObject({
    findings: [{ check: 'countInapplicable', subject: 'data' }]
  })
})

it('counts a Git repository as one file', () => {
  const root = writeFiles('readme a.git/HEAD a.git/refs/main a.git/objects/ab/cd')
  expect([...count(root).folders]).toEqual([['data', 2]])
})

it('gives up only the tree that has too many folders', () => {
  const root = writeFiles('many/a/1 many/b/1 many/c/1 few/1', crashAfter('CREATE TABLE t (a)'))
  expect(count(root, 4)).toMatchObject({ databases: [{ name: 'data/app' }], gaps: [{ name: 'data/many' }] })
})
