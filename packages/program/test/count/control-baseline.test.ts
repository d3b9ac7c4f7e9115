import { compareInventories, type DataInventory } from '@instar/formats'
import { expect, it } from 'vitest'
import { listChangedData, lowerToControl } from '../../src/count/control-baseline.js'

const nothing: DataInventory = { databases: [], folders: new Map(), gaps: [] }

function workers(rows: number, filled = rows, varies = true): DataInventory {
  const table = { name: 'workers', rows, parents: [], columns: [{ name: 'status', filled, varies }] }
  return { ...nothing, databases: [{ name: 'data/app.db', tables: [table] }] }
}

const spool = (files: number): DataInventory => ({ ...nothing, folders: new Map([['data/spool', files]]) })
const uncounted: DataInventory = { ...nothing, gaps: [{ name: 'data', kind: 'undecided', cause: 'the time ran out' }] }

function listLosses(before: DataInventory, control: DataInventory, after: DataInventory): string[] {
  const { findings } = compareInventories(lowerToControl(before, control), after, { declared: [] })
  return findings.map(({ check, subject, amounts }) => `${check} of ${subject}: ${amounts?.before} → ${amounts?.after}`)
}

it.each<[string, DataInventory, DataInventory]>([
  ['rows', workers(100), workers(85)],
  ['cells', workers(100), workers(100, 0, false)],
  ['different values', workers(100), workers(100, 100, false)],
  ['files', spool(20), spool(2)],
  ['a folder', spool(20), nothing],
  ['a table', workers(100), nothing]
])('excuses %s that the old release loses too', (_, before, after) => {
  expect(listLosses(before, before, after)).toHaveLength(1)
  expect(listLosses(before, after, after)).toEqual([])
})

it.each<[string, DataInventory, DataInventory, DataInventory, string]>([
  ['a larger loss in the same table', workers(100), workers(85), workers(0), 'rows of workers: 85 → 0'],
  ['lost cells in a table that shrinks', workers(100), workers(85), workers(85, 0), 'cells of workers.status: 85 → 0'],
  ['a larger loss in the same folder', spool(20), spool(17), spool(3), 'files of data/spool: 17 → 3'],
  ['rows that the control has not counted', workers(100), uncounted, workers(0), 'rows of workers: 100 → 0'],
  ['files that the control has not counted', spool(20), uncounted, spool(0), 'files of data/spool: 20 → 0']
])('does not excuse %s', (_, before, control, after, loss) => {
  expect(listLosses(before, control, after)).toEqual([loss])
})

it('does not expect the data that the old release adds during the control', () => {
  expect(listLosses(workers(100), workers(200), workers(100))).toEqual([])
  expect(listLosses(spool(20), spool(40), spool(20))).toEqual([])
})

it('recognises a move from a table in which other rows expire', () => {
  // Each row adds 7 to the checksum of its table.
  const toTable = (name: string, rows: number) => {
    const profile = {
      cells: rows,
      distinct: rows,
      commonest: 1,
      plain: 0,
      checksum: 7 * rows,
      prefixes: [],
      sample: [],
      sampledBelow: 0
    }
    return { name, rows, parents: [], columns: [{ name: 'tag', filled: rows, varies: true, profile }] }
  }
  const limits = (old: number, next: number): DataInventory => ({
    ...nothing,
    databases: [{ name: 'data/app.db', tables: [toTable('limits', old), toTable('limits_v2', next)] }]
  })
  expect(listLosses(limits(8, 2), limits(5, 2), limits(0, 7))).toEqual([])
})

it('names the tables and folders that the old release is changing', () => {
  expect(listChangedData(workers(100), workers(90))).toEqual(['workers'])
  expect(listChangedData(spool(20), spool(19))).toEqual(['data/spool'])
  expect(listChangedData(workers(100), workers(100))).toEqual([])
})
