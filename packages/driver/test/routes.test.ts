import { expect, it } from 'vitest'
import { RouteTable, toRoutePattern } from '../src/routes.js'

it.for([
  ['/api/v1/oauth2/query_range', '/api/v1/oauth2/query_range'],
  ['/invoices/17.pdf', '/invoices/<n>.pdf'],
  ['/commit/3fa85f6/a.b', '/commit/<id>/a.b'],
  ['/items/123e4567-e89b-12d3-a456-426614174000', '/items/<id>'],
  ['/feed/kQzLmWnRtYpBvXcDfGhJ', '/feed/<id>'],
  ['/share/ABCp_xKqz-RtbWma/activeTargetsCount', '/share/<id>/activeTargetsCount'],
  ['/users/ada%40example/`advice`', '/users/<id>/<id>']
])('masks %s as %s', ([path, pattern]) => {
  expect(toRoutePattern(path!)).toBe(pattern)
})

const real = Array.from({ length: 120 }, (_, i) => `GET /part${i % 6}/group${i % 20}/page${i}`)

it.for<[string, (i: number) => string]>([
  ['at the top', i => `GET /junk${i}`],
  ['below one real path', i => `GET /part1/junk${i}`],
  ['with long paths', i => `GET /junk${i}/a${i}/b${i}`]
])('keeps the real routes through 10,000 junk requests %s', ([, junk]) => {
  const table = new RouteTable<string>(200)
  for (const route of [...real, ...Array.from({ length: 10_000 }, (_, i) => junk(i)), 'GET /part2/late'])
    table.use(route, () => route)
  expect(table.values()).toHaveLength(200)
  expect(table.values()).toEqual(expect.arrayContaining([...real, 'GET /part2/late']))
})

it('evicts the route with the oldest use if all were used several times, and lists the most used first', () => {
  const table = new RouteTable<string>(2)
  for (const route of ['/a', '/b', '/b', '/a', '/c', '/c', '/c']) table.use(route, () => route)
  expect(table.values()).toEqual(['/c', '/a'])
})

it('lists a rare route before most of many similar ones', () => {
  const table = new RouteTable<string>(200)
  for (const route of ['/p/a', '/p/b', '/p/c', '/p/a', '/p/b', '/p/c', '/invoices']) table.use(route, () => route)
  expect(table.values()).toEqual(['/p/a', '/invoices', '/p/b', '/p/c'])
})
