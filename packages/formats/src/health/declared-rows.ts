// The authors can declare that a release deletes some rows of a table, as in `--drops 'options.name=_transient_*'`. The count then treats
// those rows as a table of their own, so the other rows stay protected (R28).

/** The rows of a table whose value in one column begins with a prefix. All three parts are case-sensitive. */
export interface DeclaredRows {
  readonly table: string
  readonly column: string
  readonly prefix: string
}

/** Matches a declaration of rows. The name of a table can contain a dot, as in `shop.orders`. A name with a slash before its `=` is a path. */
export const declaredRowsPattern = /^([^/=]+)\.([^./=]+)=(.+)\*$/u

/** Returns the declarations of rows among the names in `drops`. */
export function listDeclaredRows(declared: readonly string[]): DeclaredRows[] {
  return declared.flatMap(name => {
    const [, table, column, prefix] = declaredRowsPattern.exec(name) ?? []
    return table && column && prefix ? [{ table, column, prefix }] : []
  })
}

/** Returns the name that declares these rows in `drops`. */
export function formatDeclaredRows({ table, column, prefix }: DeclaredRows): string {
  return `${table}.${column}=${prefix}*`
}
