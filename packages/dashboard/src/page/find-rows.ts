const rowsPerPage = 50

/** Returns one page of the rows that match a search text and a kind. An empty search or kind matches all rows. Pages count from 0. */
export function filterAndPaginateRows<Row>(
  rows: readonly Row[],
  { search, kind, page }: { search: string; kind: string; page: number },
  textOf: (row: Row) => string,
  kindsOf: (row: Row) => string[]
) {
  const wanted = search.trim().toLowerCase()
  const found = rows.filter(
    row => (kind === '' || kindsOf(row).includes(kind)) && (wanted === '' || textOf(row).toLowerCase().includes(wanted))
  )
  const kinds = Map.groupBy(rows.flatMap(kindsOf), each => each)
  if (kind !== '' && !kinds.has(kind)) kinds.set(kind, [])
  const lastPage = Math.max(0, Math.ceil(found.length / rowsPerPage) - 1)
  const current = Math.min(page, lastPage)
  const shown = found.slice(current * rowsPerPage, (current + 1) * rowsPerPage)
  const range = `${current * rowsPerPage + 1}–${current * rowsPerPage + shown.length} of ${found.length}`
  return { shown, kinds, current, lastPage, range }
}
