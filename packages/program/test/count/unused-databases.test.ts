import { describeFinding, type DataInventory } from '@instar/formats'
import { expect, it } from 'vitest'
import { describeUnusedDatabases, findUnusedDatabases } from '../../src/count/unused-databases.js'

/** Returns an inventory of databases with this many users. A database counts as changed if its number changes. */
function count(users: Record<string, number>, ...openFiles: string[]): DataInventory {
  const databases = Object.entries(users).map(([name, rows]) => ({
    name,
    stamp: `${rows}`,
    tables: [{ name: 'users', rows, parents: [], columns: [] }]
  }))
  return { databases, folders: new Map(), gaps: [], openFiles }
}

const [app, empty] = ['data/app.db', 'data/default.db']
const one = { [app]: 50 }
const two = { ...one, [empty]: 0 }
const tenants = { ...two, 'data/other.db': 3 }

it.each<[string, DataInventory, DataInventory, string]>([
  ['an existing empty database', count(two, app), count(two, empty), empty],
  ['an empty database that the release fills and closes', count(two, app), count({ ...two, [empty]: 1 }), empty],
  ['a database in /tmp', count(one, app), count(one, '/tmp/x.sqlite'), '/tmp/x.sqlite']
])('finds %s', (_, before, after, substitute) => {
  expect(findUnusedDatabases(before, after).findings.map(describeFinding)).toEqual([
    `${app}: the running release uses this database, but the new release opens ${substitute} instead`
  ])
})

it.each<[string, DataInventory, DataInventory]>([
  ['holds its database open', count(two, app), count(two, app, empty, '/tmp/x.db')],
  ['has changed its database', count(one, app), count({ [app]: 51 }, '/tmp/x.db')],
  ['copies its rows to an existing database', count(two, app), count({ ...two, [empty]: 50 }, empty)],
  ['copies its rows to a new database', count(one, app), count({ ...one, [empty]: 50 }, empty)],
  ['opens no backup', count({ 'data/app.db.bak': 5 }), count({ 'data/app.db.bak': 5 })]
])('passes a release that %s', (_, before, after) => {
  expect(findUnusedDatabases(before, after)).toEqual({ findings: [], unused: [] })
})

it.each<[string, DataInventory, DataInventory]>([
  ['the new release opens it only for a request', count(one, app), count(one)],
  ['the old release opens it only for a request', count(two), count(two, empty)],
  ['the new release has a cache in /tmp', count(one, app), count(one, '/tmp/cache.db')],
  ['both releases have a database in /tmp', count(one, app, '/tmp/a.db'), count(one, '/tmp/b.db')],
  ['both releases hold the other database open', count(two, app, empty), count(two, empty)],
  ['each tenant has a database', count(tenants, app), count(tenants, empty, 'data/other.db')]
])('stops nothing, and does not claim a database, if %s', (_, before, after) => {
  const { findings, unused } = findUnusedDatabases(before, after)
  expect([findings, describeUnusedDatabases(unused).map(describeFinding)]).toEqual([
    [],
    [`${app}: not counted, because the peer has not seen the new release use it`]
  ])
})
