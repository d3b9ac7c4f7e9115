// The rules by which a rehearsal's count detects lost data (docs/concepts/health.md#the-count). Good releases rename, split and drop tables
// and columns, and move files. So data is lost only if it shrinks under its old name, or if the total shrinks too:
//
// 1. A table or column keeps its name, and loses a tenth of its rows or filled cells.
// 2. A column had ten or more cells whose values varied, and its values are now all equal. Emptied cells stop a release only by rule 1,
//    and are a warning below its limit.
// 3. A table in a new database has the name of an old table, but a tenth fewer rows.
// 4. A folder of three or more files loses a tenth of them, and they appear in no other folder.
// 5. All tables together lose half their rows.

import { toOneLine } from '../codec/printable.js'
import { profileLimits } from './column-profile.js'
import {
  createLossFinding,
  isDeclaredLoss,
  nameSuggestsTemporaryData,
  type DataCount,
  type DataCountRequest,
  type DataLoss
} from './data-count.js'
import { checkNames } from './findings.js'
import type { ColumnInventory, DataInventory, InventoryGap, TableInventory } from './inventory.js'
import { describeLostRows, describeUnmatchedDeclarations } from './loss-hints.js'

interface Table extends TableInventory {
  readonly database: string
}

/** A table before the migration, and the table that has its name afterwards. */
interface TablePair {
  readonly old: Table
  readonly next: Table
}

type Folders = ReadonlyArray<readonly [path: string, files: number]>

/** Limits on the size of the result, which is stored in the journal and shown in the status. */
const limits = { losses: 200, gaps: 10, characters: 200 }

/** Matches the paths of backups, whose removal is not a loss. Many programs copy their database before a migration, and delete older copies. */
export const backupPath = /backup|[._-](bak|old|orig)(?![a-z])/i

/** Compares the data before a migration with the data after it. Undeclared losses come first, and the largest first within a kind. */
export function compareInventories(
  before: DataInventory,
  after: DataInventory,
  { declared }: DataCountRequest
): DataCount {
  const gaps = [...before.gaps, ...after.gaps]
  const isDeclared = (name: string): boolean => isDeclaredLoss(declared, toDisplayName(name))
  const [tables, folders] = [listTables(before, gaps), listFolders(before, gaps)]
  // Compare the folders whose losses the authors have declared separately from all other folders. A declared loss then cannot cause or hide
  // a loss in another folder.
  const ofFolders = [false, true].flatMap(side => {
    const select = (all: Folders) => all.filter(([path]) => isDeclared(path) === side)
    return findLostFiles(select(folders), select(listFolders(after, gaps)))
  })
  const ofTables = findLostRows(tables, listTables(after, gaps), isDeclared, mayHaveMovedToUncounted(before, after))
  // Put the warnings last, so that the limit cuts them off before any loss.
  const rank = ({ kind, name }: DataLoss): number =>
    checkNames.indexOf(kind) + (isDeclared(name) || kind === 'emptiedCells' ? checkNames.length : 0)
  const unmatched = describeUnmatchedDeclarations(declared, tables)
  const addUnmatched = (loss: DataLoss): DataLoss =>
    unmatched === undefined || loss.kind !== 'rows' || isDeclared(loss.name)
      ? loss
      : { ...loss, hint: `${unmatched} ${loss.hint ?? ''}`.trim() }
  return {
    counted: { tables: tables.length, rows: sumRows(tables), files: sum(folders.map(([, files]) => files)) },
    gaps: describeGaps(gaps),
    findings: mergeByName([...ofTables, ...ofFolders])
      .sort((a, b) => rank(a) - rank(b) || b.before - a.before)
      .slice(0, limits.losses)
      .map(loss => createLossFinding(addUnmatched(loss)))
  }
}

function listTables({ databases }: DataInventory, gaps: readonly InventoryGap[]): Table[] {
  return databases
    .flatMap(({ name, tables }) => tables.map(table => ({ ...table, database: name })))
    .filter(table => table.isPermanent === true || !nameSuggestsTemporaryData(table.name))
    .filter(table => !isInGap(toPath(table), gaps))
}

function listFolders({ folders }: DataInventory, gaps: readonly InventoryGap[]): Folders {
  return [...folders].filter(([path]) => !isInGap(path, gaps))
}

/** Whether a table or folder lies in a part of the data that was not counted. */
export function isInGap(path: string, gaps: readonly InventoryGap[]): boolean {
  return gaps.some(({ name }) => name === '' || path === name || path.startsWith(`${name}/`))
}

/** Whether rows may have moved to a table or database that only one of the two counts has read. */
function mayHaveMovedToUncounted(before: DataInventory, after: DataInventory): boolean {
  const known = [...listTables(before, []).map(toPath), ...before.gaps.map(each => each.name)]
  return after.gaps.some(gap => !known.some(path => isInGap(path, [gap])))
}

function findLostRows(
  before: readonly Table[],
  after: readonly Table[],
  isDeclared: (name: string) => boolean,
  isTotalUnknown: boolean
): DataLoss[] {
  const { pairs, gone, added } = pairTables(before, after)
  const moved = findMovedTables(pairs, gone, added)
  const shrunk = pairs.flatMap(pair =>
    compareTables(pair, added).filter(loss => !isExplainedByMove(loss, moved.get(pair.old)))
  )
  // If the total number of rows has halved (rule 5 at the top of this file), report only the dropped tables. Rule 1 already reports the
  // tables that have shrunk.
  const total = (tables: readonly Table[]): number => sumRows(tables.filter(each => !isDeclared(each.name)))
  const kept = new Set(pairs.map(each => each.old.name))
  const backups = new Set(gone.filter(each => kept.has(each.name) && backupPath.test(each.database)))
  const isHalved = !isTotalUnknown && 2 * total(after) <= total(before.filter(each => !backups.has(each)))
  const dropped = gone
    .filter(each => each.rows > 0 && !moved.has(each) && !backups.has(each))
    .filter(each => isHalved || isDeclared(each.name))
  return [
    ...shrunk,
    ...findLostDeclaredRows(before, after),
    ...dropped.map(({ name, rows }): DataLoss => ({ kind: 'rows', name, before: rows, after: 0 }))
  ]
}

/** Reports the declared rows that are gone, under the name of their declaration. */
function findLostDeclaredRows(before: readonly Table[], after: readonly Table[]): DataLoss[] {
  const group = (tables: readonly Table[]) =>
    Map.groupBy(
      tables.flatMap(each => each.declared ?? []),
      each => each.name
    )
  const left = group(after)
  return [...group(before)]
    .map(([name, all]): DataLoss => ({
      kind: 'rows',
      name,
      before: sumRows(all),
      after: sumRows(left.get(name) ?? [])
    }))
    .filter(each => each.after < each.before)
}

/**
 * Pairs each table after the migration with its predecessor. `gone` lists the old tables without a successor, and `added` the new tables
 * whose name did not exist before.
 */
function pairTables(before: readonly Table[], after: readonly Table[]) {
  const databases = new Set(before.map(each => each.database))
  const byName = Map.groupBy(before, each => each.name.toLowerCase())
  const pairs = after.flatMap((next): TablePair[] => {
    const namesakes = byName.get(next.name.toLowerCase()) ?? []
    if (databases.has(next.database)) {
      const candidates = namesakes.filter(each => each.database === next.database)
      const old = candidates.find(each => each.name === next.name) ?? candidates[0]
      return old === undefined ? [] : [{ old, next }]
    }
    // This is rule 3 at the top of this file. Many databases can share one schema, for example if each tenant has its own database. So if
    // several old tables have this name, compare only the number of rows, and not the cells.
    const [old] = namesakes.toSorted((a, b) => a.rows - b.rows)
    return old === undefined ? [] : [{ old, next: namesakes.length === 1 ? next : { ...next, columns: [] } }]
  })
  const paired = new Set(pairs.map(each => each.old))
  const added = after.filter(each => !byName.has(each.name.toLowerCase()))
  return { pairs, gone: before.filter(each => !paired.has(each)), added }
}

/**
 * Finds the old tables whose rows have moved to other tables, and maps each to the fraction of its rows that has moved. Rows count as moved
 * if an existing table has received them. They also do if their number equals the row count of one added table, or of all added tables
 * together. Each table explains only one move. A child table (one with a foreign key) is assigned the fraction of its parent table.
 */
function findMovedTables(
  pairs: readonly TablePair[],
  gone: readonly Table[],
  added: readonly Table[]
): Map<Table, number> {
  const unclaimed = added.map(each => each.rows)
  const grown = new Set(pairs.filter(({ old, next }) => next.rows > old.rows))
  const claim = (source: TablePair): boolean => {
    const rows = source.old.rows - source.next.rows
    const [target, at] = [[...grown].find(each => hasReceivedRows(each, source)), unclaimed.indexOf(rows)]
    if (target !== undefined) grown.delete(target)
    else if (at !== -1) unclaimed.splice(at, 1)
    else if (sum(unclaimed) === rows) unclaimed.length = 0
    else return false
    return true
  }
  const toEmptied = (old: Table): TablePair => ({ old, next: { ...old, rows: 0, columns: [] } })
  const shares = new Map(gone.filter(each => claim(toEmptied(each))).map(each => [each, 1]))
  for (const { old, next } of pairs)
    if (old.rows > next.rows && claim({ old, next })) shares.set(old, 1 - next.rows / old.rows)
  // A child table has a foreign key to its parent table. If some of a parent's rows have moved, for example to a table of tombstones, its
  // child tables may shrink by the same fraction. But if all of the parent's rows have moved, emptied child tables are a real loss, which a
  // cascading delete has caused.
  for (const [{ database, name }, share] of shares)
    for (const { old } of share < 1 ? pairs : [])
      if (old.database === database && old.parents.includes(name) && !shares.has(old)) shares.set(old, share)
  return shares
}

/** If a table is too large for a complete profile, fewer rows than this never count as moved into an existing table. */
const unverifiedMoveRowsMin = 100

/**
 * Whether an existing table has received the rows that `source` has lost. A table can grow by the same number of rows by chance. So it must
 * also have gained exactly the values that one column of `source` has lost. That column must tell rows apart, as a name or a date does.
 * The values of large tables are unknown, so the target must instead have most of the source's columns.
 */
function hasReceivedRows(target: TablePair, source: TablePair): boolean {
  const rows = source.old.rows - source.next.rows
  if (target.next.rows - target.old.rows !== rows) return false
  if (Math.max(source.old.rows, target.next.rows) > profileLimits.rows) {
    const shared = source.old.columns.filter(({ name }) => target.next.columns.some(each => each.name === name))
    return rows >= unverifiedMoveRowsMin && 2 * shared.length > source.old.columns.length
  }
  const gains = target.next.columns.map(({ name }) => measureChecksumGain(target, name))
  return source.old.columns.some(({ name, profile }) => {
    const lost = -measureChecksumGain(source, name)
    return (
      profile !== undefined && profile.commonest <= Math.max(1, profile.cells / 10) && lost > 0 && gains.includes(lost)
    )
  })
}

/** Returns how much the checksum of a column has risen. The result is NaN if a profile is missing. */
function measureChecksumGain({ old, next }: TablePair, name: string): number {
  const checksumOf = ({ columns }: Table): number => {
    const column = columns.find(each => each.name === name)
    return column?.filled ? (column.profile?.checksum ?? NaN) : 0
  }
  return checksumOf(next) - checksumOf(old)
}

/**
 * Whether a loss is explained by rows that have moved to another table. A small new table can match the number of missing rows by chance.
 * So the lost fraction may be at most ten times the fraction of rows that has moved.
 */
function isExplainedByMove({ kind, before, after }: DataLoss, movedShare = 0): boolean {
  return (kind === 'variety' ? 1 : 1 - after / before) <= 10 * movedShare
}

/** Finds lost rows and cells in one table, by rules 1 and 2 at the top of this file. */
function compareTables({ old, next }: TablePair, added: readonly Table[]): DataLoss[] {
  if (hasLostTenth(old.rows, next.rows))
    return [{ kind: 'rows', name: old.name, before: old.rows, after: next.rows, hint: describeLostRows(old, next) }]
  return old.columns.flatMap((before): DataLoss[] => {
    const { name, filled } = before
    const findColumn = (table: Table) => table.columns.find(each => each.name === name)
    const column = findColumn(next)
    if (column === undefined) return []
    const found = { name: `${old.name}.${name}`, before: filled, after: column.filled }
    const lost = filled - column.filled
    const isSplitOff = added.some(each => findColumn(each)?.filled === lost)
    if (hasLostTenth(filled, column.filled)) return isSplitOff ? [] : [{ kind: 'cells', ...found }]
    if (isReset(before, column)) return [{ kind: 'variety', ...found }]
    // The cells of deleted rows are not emptied.
    return !isSplitOff && lost > Math.max(0, old.rows - next.rows) ? [{ kind: 'emptiedCells', ...found }] : []
  })
}

/**
 * Whether the values of a column were overwritten with one value (rule 2). They were not if nearly all cells already had one value, and the
 * number of emptied cells accounts for the others.
 */
function isReset({ filled, varies, profile }: ColumnInventory, next: ColumnInventory): boolean {
  if (filled < 10 || !varies || next.varies) return false
  if (profile === undefined || profile.cells === 0 || hasLostTenth(profile.cells, profile.commonest)) return true
  return filled - next.filled < Math.max(1, profile.cells - profile.commonest)
}

/**
 * If more than this many subfolders lose files, the loss is reported under the name of their parent folder. The subfolders' own names are
 * often hashes, which differ between peers.
 */
const subfoldersMax = 3

/**
 * Finds folders that have lost files (rule 4). A folder's count includes its subfolders, and each loss is reported for the deepest folders
 * that explain it.
 */
function findLostFiles(oldFolders: Folders, nextFolders: Folders): DataLoss[] {
  const [old, next] = [sumSubfolders(oldFolders), sumSubfolders(nextFolders)]
  const missing = (old.get('.') ?? 0) - (next.get('.') ?? 0)
  if (missing <= 0) return []
  const isLost = (before: number, after: number) =>
    before >= 3 && hasLostTenth(before, Math.max(after, before - missing))
  const children = Map.groupBy(old.keys(), path => (path === '.' ? '' : toParentPath(path)))
  const searchBelow = (parent: string): DataLoss[] =>
    (children.get(parent) ?? []).flatMap((name): DataLoss[] => {
      const [before = 0, after = 0] = [old.get(name), next.get(name)]
      const inner = searchBelow(name)
      const isRestLost = isLost(
        before - sum(inner.map(each => each.before)),
        after - sum(inner.map(each => each.after))
      )
      const isOwn = isLost(before, after) && (isRestLost || inner.length > subfoldersMax)
      return isOwn ? [{ kind: 'files', name, before, after }] : inner
    })
  return searchBelow('.')
}

/** Returns the number of files in and below each folder. The path `.` has the total. */
function sumSubfolders(folders: Folders): Map<string, number> {
  const totals = new Map<string, number>()
  for (const [folder, files] of folders)
    for (let [path, child] = [folder, '']; path !== child; [path, child] = [toParentPath(path), path])
      totals.set(path, (totals.get(path) ?? 0) + files)
  return totals
}

function toParentPath(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/'))) || '.'
}

/** Merges the losses of tables that have the same name in several databases. */
function mergeByName(losses: readonly DataLoss[]): DataLoss[] {
  const merged = new Map<string, DataLoss>()
  for (const loss of losses) {
    const [kind, name] = [loss.kind, toDisplayName(loss.name)]
    const { before = 0, after = 0 } = merged.get(`${kind} ${name}`) ?? {}
    // A hint describes the rows of one database, so it does not fit a sum.
    const hint = before === 0 ? loss.hint : undefined
    merged.set(`${kind} ${name}`, { kind, name, before: before + loss.before, after: after + loss.after, hint })
  }
  return [...merged.values()]
}

function describeGaps(gaps: readonly InventoryGap[]): string[] {
  const clauses = gaps.map(
    ({ name, cause }) => `${toDisplayName(name) || 'the copy'} was not counted, because ${cause}`
  )
  const distinct = [...new Set(clauses)]
  const more = distinct.length - limits.gaps
  return more > 1 ? [...distinct.slice(0, limits.gaps), `${more} further parts were not counted`] : distinct
}

function toDisplayName(name: string): string {
  return toOneLine(name).slice(0, limits.characters)
}

function toPath({ database, name }: Table): string {
  return `${database}/${name}`
}

function hasLostTenth(before: number, after: number): boolean {
  return before > 0 && 10 * (before - after) >= before
}

function sumRows(tables: ReadonlyArray<{ readonly rows: number }>): number {
  return sum(tables.map(each => each.rows))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
