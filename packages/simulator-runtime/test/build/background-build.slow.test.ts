import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { SerialDatabase } from '@instar/disk/level'
import { afterEach, beforeEach, expect, it } from 'vitest'
import type { SimulationObjectFailure } from '../../src/peer.js'
import { openStateDatabase } from '../../src/state/database.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { badges, badgesContract, holders } from '../fixtures/twins.js'

/** The build reads 512 entries at a time, so these need three parts. */
const people = 1100

let directory: string
let object: TestObject
let failed: SimulationObjectFailure[]
/** Runs after the database has read a part for the build, and before the build gets that part. It gets the part's number, from 1. */
let afterRead: (part: number) => unknown
let afterSlice: () => void
/** Writes to the old state wait for this promise. */
let writable: Promise<unknown>

const isOld = (key?: Buffer): boolean => /^d![^!]*\.1!/.test(String(key))

async function openState(path: string): Promise<SerialDatabase> {
  const db = await openStateDatabase(path)
  const batch = db.batch.bind(db)
  const iterator = db.iterator.bind(db)
  let parts = 0
  return Object.assign(db, {
    batch: async (operations: ReadonlyArray<{ key: Buffer }>, options: object) => {
      if (operations.some(({ key }) => isOld(key))) await writable
      return batch(operations as never, options)
    },
    iterator: (options: { gt?: Buffer; gte?: Buffer; highWaterMarkBytes?: number }) => {
      const made = iterator(options)
      const close = made.close.bind(made)
      const isOfBuild = options.highWaterMarkBytes !== undefined && isOld(options.gt ?? options.gte)
      return isOfBuild ? Object.assign(made, { close: () => close().finally(() => afterRead(++parts)) }) : made
    }
  })
}

const wearing = () => object.at(1, badgesContract)
const person = (i: number): string => `p${String(i).padStart(4, '0')}`

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-build-'))
  failed = []
  afterRead = afterSlice = () => undefined
  writable = Promise.resolve()
  object = await createTestObject({
    versions: [badges, holders],
    directory,
    overrides: {
      openState,
      limits: { buildSliceMs: 60_000, simulationMsMax: 60_000 },
      onBuilding: () => afterSlice(),
      onSimulationFailed: each => failed.push(each)
    }
  })
  for (let i = 0; i < people; i++) await wearing().give(person(i), `b${i}`)
})

afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true })
})

async function expectSameStates(): Promise<Record<string, string>> {
  expect(failed).toEqual([])
  const built = Object.fromEntries((await object.call(2, 'all', [])) as Array<[string, string]>)
  expect(built).toEqual(Object.fromEntries((await wearing().all()).map(([who, badge]) => [badge, who])))
  return built
}

it('converts the entries that commands change, delete or add while their part is being read', async () => {
  afterRead = async part => {
    if (part === 3) await wearing().give('q', 'behind the end')
    if (part !== 2) return
    await wearing().swap(person(600), person(5))
    await wearing().swap(person(601), person(1090))
    await wearing().take(person(602))
    await wearing().give(`${person(603)}x`, 'new')
  }
  await object.introduce(2)
  expect(await expectSameStates()).toMatchObject({ b5: 'p0600', b1090: 'p0601', new: 'p0603x', 'behind the end': 'q' })
})

it('ends although commands keep appending entries, as they do to a log', async () => {
  let appended = 0
  afterRead = () => appended < 100 && wearing().give(`q${person(appended)}`, `q${appended++}`)
  await object.introduce(2)
  expect(appended).toBeLessThan(10)
  await expectSameStates()
})

it('converts a change that was not in the database yet when its part was read', async () => {
  const { promise, resolve } = Promise.withResolvers<undefined>()
  let given: Promise<void> | undefined
  writable = promise
  afterSlice = () => void (given ??= wearing().give(person(700), 'late'))
  afterRead = part => part === 2 && resolve(undefined)
  await object.introduce(2)
  await given
  expect(await expectSameStates()).toMatchObject({ late: 'p0700' })
})
