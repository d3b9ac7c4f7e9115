import { expect, it } from 'vitest'
import { buildCountStatements, parseTableCounts } from '../../src/count/server-tables.js'
import { mariadbDialect, postgresqlDialect } from '../../src/count/sql-dialects.js'

it('quotes the names from a catalog', () => {
  const tables = [{ schema: '', name: 'a"`; b', columns: [], keys: [], parents: [], declared: [] }]
  expect(buildCountStatements(postgresqlDialect, tables)).toEqual([
    'select to_json(array[count(*)]) from "public"."a""`; b" where true;'
  ])
  expect(buildCountStatements(mariadbDialect, tables)).toEqual([
    'select json_array(count(*)) from `a"``; b` where true;'
  ])
})

it('counts a wide table in several statements, and joins their results', () => {
  const columns = Array.from({ length: 101 }, (_, i) => ({ name: `c${i}`, kind: 'ordered' as const }))
  const tables = [{ schema: '', name: 'wide', columns, keys: [], parents: [], declared: [] }]
  expect(buildCountStatements(mariadbDialect, tables).map(each => each.match(/min\(/g)?.length)).toEqual([100, 1])
  expect(parseTableCounts(`[9${',9,0'.repeat(100)}]\n[9,4,1]\n`, tables)?.[0]?.columns.slice(99)).toEqual([
    { name: 'c99', isKey: false, filled: 9, varies: false },
    { name: 'c100', isKey: false, filled: 4, varies: true }
  ])
})
