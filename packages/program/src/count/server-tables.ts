// Builds the statements that count the tables of a server, and parses their output. The release controls that server, so the output is
// untrusted. No statement selects a stored value.

import { formatDeclaredRows, type ColumnInventory, type DeclaredRows, type TableInventory } from '@instar/formats'
import { columnKinds, type SqlDialect } from './sql-dialects.js'

/** A table as the catalog of its database describes it. */
export interface CatalogTable {
  readonly schema: string
  readonly name: string
  /** Whether the client's user lacks the right to read some or all rows. */
  readonly isUnreadable?: boolean
  readonly columns: Column[]
  /** The columns of the primary key. */
  readonly keys: string[]
  readonly parents: string[]
  /** The declarations of rows that name this table and one of its columns. */
  readonly declared: DeclaredRows[]
}

/** A column as the catalog describes it. */
export interface Column {
  readonly name: string
  readonly kind: (typeof columnKinds)[number]
}

/**
 * The most columns that one statement counts. A wider table takes several statements, because the server needs memory for each aggregate
 * and subquery.
 */
const columnsPerStatement = 100

/** The longest accepted line of a client's output. Valid lines are much shorter. */
const lineLengthMax = 4096

/** Parses the output of `SqlDialect.databases`. Returns undefined if it is malformed. */
export function parseDatabaseNames(output: string): string[] | undefined {
  return parseLines(output, isIdentifier)?.flat()
}

/** Parses the output of `SqlDialect.catalog`. Returns undefined if it is malformed. */
export function parseTableCatalog(output: string, declared: readonly DeclaredRows[]): CatalogTable[] | undefined {
  const lines = parseLines(output, isIdentifier)
  if (lines === undefined) return undefined
  const tables = new Map<string, CatalogTable>()
  for (const [type, schema = '', name = ''] of lines)
    if (type === 'table' || type === 'unreadable')
      tables.set(`${schema}\0${name}`, {
        schema,
        name,
        isUnreadable: type !== 'table',
        columns: [],
        keys: [],
        parents: [],
        declared: []
      })
  for (const [type, schema, name, first = '', second = ''] of lines) {
    // MariaDB also lists the columns of views.
    const table = tables.get(`${schema}\0${name}`)
    const kind = columnKinds.find(each => each === second)
    if (type === 'column' && kind !== undefined) table?.columns.push({ name: first, kind })
    else if (type === 'key') table?.keys.push(first)
    else if (type === 'parent') table?.parents.push(toTableName({ schema: first, name: second }))
    else if (type !== 'table' && type !== 'unreadable') return undefined
  }
  return [...tables.values()].map(table => ({
    ...table,
    declared: declared.filter(
      each => each.table === toTableName(table) && table.columns.some(({ name }) => name === each.column)
    )
  }))
}

/**
 * Returns the statements that count these tables. Each prints the number of rows, and then two numbers for each of its columns. A further
 * statement prints the number of rows for each declaration.
 */
export function buildCountStatements(dialect: SqlDialect, tables: readonly CatalogTable[]): string[] {
  return tables.flatMap(table => {
    const [name, rows] = [dialect.quoteTable(table.schema, table.name), buildKeptRows(dialect, table)]
    const select = (numbers: string[], from: string) =>
      `select ${dialect.toJsonArray(numbers.join(', '))} from ${from};`
    return [
      ...splitColumns(table.columns).map(group =>
        select(['count(*)', ...group.flatMap(column => buildColumnCount(dialect, rows, column))], rows)
      ),
      ...table.declared.map(each => select(['count(*)'], `${name} where ${buildMatch(dialect, each)}`))
    ]
  })
}

/** Parses the output of `buildCountStatements`. Returns undefined if it is malformed or incomplete. */
export function parseTableCounts(output: string, tables: readonly CatalogTable[]): TableInventory[] | undefined {
  const lines = parseLines(output, isCount)?.values()
  const counted: TableInventory[] = []
  for (const table of tables) {
    const [columns, declared] = [new Array<ColumnInventory>(), new Array<{ name: string; rows: number }>()]
    let rows = 0
    for (const group of splitColumns(table.columns)) {
      const [total, ...cells] = lines?.next().value ?? []
      if (total === undefined || cells.length !== 2 * group.length) return undefined
      rows = total
      columns.push(
        ...group.map(({ name }, i) => ({
          name,
          isKey: table.keys.includes(name),
          filled: cells[2 * i] ?? 0,
          varies: cells[2 * i + 1] === 1
        }))
      )
    }
    for (const each of table.declared) {
      const [matched] = lines?.next().value ?? []
      if (matched === undefined) return undefined
      declared.push({ name: formatDeclaredRows(each), rows: matched })
    }
    counted.push({ name: toTableName(table), rows, declared, parents: [...new Set(table.parents)], columns })
  }
  return lines?.next().done === true ? counted : undefined
}

/** Returns the table with a `where` clause that leaves out its declared rows. */
export function buildKeptRows(dialect: SqlDialect, { schema, name, declared }: CatalogTable): string {
  const isKept = declared.map(each => `not (${buildMatch(dialect, each)})`).join(' and ')
  return `${dialect.quoteTable(schema, name)} where ${isKept || 'true'}`
}

/** The catalog has confirmed the column, and the prefix enters the statement only as hexadecimal digits. So a declaration cannot inject SQL. */
function buildMatch(dialect: SqlDialect, { column, prefix }: DeclaredRows): string {
  return dialect.beginsWith(dialect.quote(column), Buffer.from(prefix).toString('hex'))
}

/**
 * Returns two SQL expressions for a column. The first counts its filled cells. The second is 1 if those cells contain different values, and
 * otherwise 0.
 */
function buildColumnCount(dialect: SqlDialect, rows: string, { name, kind }: Column): string[] {
  const cell = dialect.quote(name)
  const number = kind === 'boolean' ? `cast(${cell} as integer)` : cell
  const [filled, varies] =
    kind === 'ordered' || kind === 'boolean'
      ? [`count(${cell})`, `min(${number}) <> max(${number})`]
      : dialect.countCells(cell, kind === 'text', rows)
  return [filled, `case when ${varies} then 1 else 0 end`]
}

/** Splits the columns into one group per statement. A table without columns gets one empty group, because its rows must still be counted. */
export function splitColumns<T>(columns: readonly T[]): T[][] {
  const length = Math.max(1, Math.ceil(columns.length / columnsPerStatement))
  return Array.from({ length }, (_, i) => columns.slice(i * columnsPerStatement, (i + 1) * columnsPerStatement))
}

/** Returns the name under which a table appears in an inventory. */
export function toTableName({ schema, name }: Pick<CatalogTable, 'schema' | 'name'>): string {
  return schema === '' ? name : `${schema}.${name}`
}

function isIdentifier(value: unknown): value is string {
  return typeof value === 'string' && /^\P{Surrogate}{0,64}$/u.test(value) && !value.includes('\0')
}

/** Whether a value from a client's output is a natural number. */
export function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
}

/** Parses one JSON array from each line. */
export function parseLines<T>(output: string, isItem: (value: unknown) => value is T): T[][] | undefined {
  const lines: T[][] = []
  try {
    for (const [line] of output.matchAll(/[^\n]+/g)) {
      const items: unknown = line.length <= lineLengthMax && JSON.parse(line)
      if (!Array.isArray(items) || items.length === 0 || !items.every(isItem)) return undefined
      lines.push(items)
    }
    return lines
  } catch {
    // Drop the error, because it would quote the output (R23).
    return undefined
  }
}
