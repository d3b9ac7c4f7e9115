import { expect, it } from 'vitest'
import { buildCounts, parseCounts } from '../../src/count/server-tables.js'
import { mariadb, postgresql } from '../../src/count/sql-dialects.js'

it('quotes the names from a catalog', () => {
  const tables = [{ schema: '', name: 'a"`; b', columns: [], parents: [] }]
  expect(buildCounts(postgresql, tables)).toEqual(['select to_json(array[count(*)]) from "public"."a""`; b";'])
  expect(buildCounts(mariadb, tables)).toEqual(['select json_array(count(*)) from `a"``; b`;'])
})

it('counts a wide table in several statements, and joins their results', () => {
  const columns = Array.from({ length: 101 }, (_, i) => ({ name: `c${i}`, kind: 'ordered' as const }))
  const tables = [{ schema: '', name: 'wide', columns, parents: [] }]
  expect(buildCounts(mariadb, tables).map(each => each.match(/min\(/g)?.length)).toEqual([100, 1])
  expect(parseCounts(`[9${',9,0'.repeat(100)}]\n[9,4,1]\n`, tables)?.[0]?.columns.slice(99)).toEqual([
    { name: 'c99', filled: 9, varies: false },
    { name: 'c100', filled: 4, varies: true }
  ])
})
