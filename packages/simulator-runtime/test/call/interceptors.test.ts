import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { SimulationObjectFailure } from '../../src/peer.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { createManualDeadlines } from '../fixtures/manual-deadlines.js'
import { createRegisterVersions, hangingShadow, passDeadlinesAtHang, type Versions } from '../fixtures/registers.js'

const deadlines = createManualDeadlines()
let directory: string
let object: TestObject
let failed: SimulationObjectFailure[]

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-interceptors-'))
  failed = []
})

afterEach(async () => {
  hangingShadow.release()
  await object.close()
  await rm(directory, { recursive: true })
})

async function create(versions: Versions, keepBefore = false): Promise<void> {
  const overrides = { deadlines, onSimulationFailed: (each: SimulationObjectFailure) => failed.push(each) }
  object = await createTestObject({ versions, directory, keepBefore, overrides })
}

const put = (version: number, key: string, value = [version]): Promise<unknown> =>
  object.call(version, `put${version}`, [key, value])
const code = (code: string): unknown => expect.objectContaining({ code })

/**
 * Creates an object that runs version 2. An interceptor serves version 3, and also intercepts the calls to version 2. Direct simulation
 * objects serve versions 1 and 4.
 */
async function intercepted(keepBefore = false): Promise<void> {
  const direct = { future: 'direct', past: 'direct' } as const
  await create(
    createRegisterVersions(4, { 2: direct, 3: { future: 'interceptor', past: 'interceptor' }, 4: direct }),
    keepBefore
  )
  await object.upgrade(2)
  await object.introduce(4)
}

describe('an interceptor', () => {
  it('handles calls to its own version, to its delegate, and to simulation objects that delegate to either', async () => {
    await intercepted()
    expect(await object.call(2, 'recorded', [])).toEqual(['intercepted'])
    await put(2, 'a')
    expect(await object.call(3, 'recorded', [])).toEqual(['instead a'])
    // The simulation object of version 1 calls version 2. So this call also reaches the interceptor.
    await put(1, 'b')
    expect(await object.call(3, 'recorded', [])).toEqual(['instead b'])
    await put(4, 'c')
    expect(await object.call(3, 'recorded', [])).toEqual(['instead b', 'own c'])
    expect(await object.call(1, 'keys', [])).toEqual(['a', 'b', 'c'])
  })

  it('of a past version works beside the object', async () => {
    await intercepted()
    await object.upgrade(3)
    await put(3, 'a')
    expect(await object.call(2, 'recorded', [])).toEqual(['instead a'])
    await put(4, 'b')
    expect(await object.call(2, 'recorded', [])).toEqual(['instead b'])
    await object.retire(2)
    expect(await object.call(3, 'recorded', [])).toEqual([])
  })

  it.each(['throw', 'wrong', 'hang'])(
    "that fails on a command of its delegate's version is withdrawn, and the call runs once (%s)",
    async how => {
      await intercepted()
      passDeadlinesAtHang(deadlines, 150)
      expect(await object.call(2, 'put2', [how, [1]], { remainingMs: 300 })).toEqual([])
      expect(await object.call(2, 'get', [how])).toEqual([1])
      expect(await object.call(2, 'recorded', [])).toEqual([])
      await expect(put(3, 'k')).rejects.toEqual(code('NotYet'))
      await expect(put(4, 'k')).rejects.toEqual(code('NotYet'))
      expect(failed).toEqual([
        {
          role: 'future',
          revision: 3,
          cause: expect.stringContaining('failed in put2') as unknown,
          by: expect.objectContaining({ caller: 'test', revision: 2 }) as unknown
        }
      ])
      await object.crash()
      expect(await object.call(2, 'get', [how])).toEqual([1])
      await expect(put(3, 'k')).rejects.toEqual(code('NotYet'))
    }
  )

  it('that fails on a call from another simulation object does not harm that simulation object', async () => {
    await intercepted()
    expect(await put(1, 'throw')).toEqual([])
    expect(await object.call(1, 'get', ['throw'])).toEqual([1])
    expect(failed).toHaveLength(1)
  })

  it('that fails in a query is withdrawn, and its delegate answers the query', async () => {
    await intercepted()
    await object.upgrade(2)
    expect(await object.call(2, 'get', ['badQuery'])).toBeUndefined()
    await put(2, 'a')
    await expect(object.call(3, 'get', ['a'])).rejects.toEqual(code('NotYet'))
    expect(failed.map(each => each.revision)).toEqual([3])
    const meta = await object.crash()
    expect(Object.keys(meta.withdrawn?.future ?? {})).toEqual(['3', '4'])
  })

  it('is not blamed for an error of its delegate', async () => {
    await intercepted()
    await expect(put(2, 'refused')).rejects.toEqual(code('OutOfContract'))
    await put(3, 'k')
    expect(failed).toEqual([])
  })

  it.each([true, false])('of a past version that fails changes nothing, and stays (on trial: %s)', async isOnTrial => {
    const direct = { future: 'direct', past: 'interceptor' } as const
    await create(createRegisterVersions(2, { 2: direct }), isOnTrial)
    await object.upgrade(2)
    await expect(put(2, 'throw')).rejects.toEqual(code('Upgrading'))
    expect(await object.call(2, 'get', ['badQuery'])).toBeUndefined()
    await put(1, 'k')
    expect(await object.call(2, 'keys', [])).toEqual(['k'])
    expect(failed.map(each => [each.role, each.revision])).toEqual([
      ['past', 1],
      ['past', 1]
    ])
  })
})

describe('a plan', () => {
  it.each([
    ['a shadowed simulation object on a direct one', createRegisterVersions(3, { 2: { future: 'direct' } }), 1, 3],
    ['a shadowed one on an interceptor', createRegisterVersions(3, { 2: { future: 'interceptor' } }), 1, 3],
    [
      'an interceptor on another',
      createRegisterVersions(3, { 2: { future: 'interceptor' }, 3: { future: 'interceptor' } }),
      1,
      3
    ],
    ['an interceptor across from a shadowed one', createRegisterVersions(3, { 3: { future: 'interceptor' } }), 2, 3]
  ])('with %s is refused, because its shadows would not run', async (_, versions, running, introduced) => {
    await create(versions)
    if (running > 1) await object.upgrade(running)
    await expect(object.introduce(introduced)).rejects.toMatchObject({ code: 'BundleLoadFailed' })
    await put(running, 'k')
  })
})
