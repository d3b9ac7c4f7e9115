import { expect, it } from 'vitest'
import { filterAndPaginateRows } from '../src/page/find-rows.js'

const rows = Array.from({ length: 120 }, (_, i) => i + 1)
const find = (query: { search?: string; kind?: string; page?: number }) =>
  filterAndPaginateRows(
    rows,
    { search: '', kind: '', page: 0, ...query },
    row => `Peer-${row}`,
    row => [row > 100 ? 'failed' : 'committed']
  )

it('shows the rows that match both the kind and the search, in any case', () => {
  expect(find({ search: ' PEER-12 ' }).shown).toEqual([12, 120])
  expect(find({ search: 'peer-12', kind: 'failed' }).shown).toEqual([120])
})

it('shows 50 rows on a page', () => {
  expect(find({ page: 1 })).toMatchObject({ shown: rows.slice(50, 100), range: '51–100 of 120', lastPage: 2 })
})

it('returns to the last page when the list gets shorter', () => {
  expect(find({ page: 2, kind: 'committed' })).toMatchObject({ current: 1, range: '51–100 of 100' })
})

it('counts all rows of each kind, and keeps a chosen kind that has none', () => {
  const counts = [...find({ kind: 'trial' }).kinds].map(([kind, each]) => `${kind} ${each.length}`)
  expect(counts).toEqual(['committed 100', 'failed 20', 'trial 0'])
})
