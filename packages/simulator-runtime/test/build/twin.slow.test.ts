import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Level } from 'level'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { listSetAsideData, type SimulationObjectFailure, type TwinBuildProgress } from '../../src/peer.js'
import type { Mapping } from '../../src/index.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'
import {
  badges,
  badgesContract,
  colours,
  failureTriggers,
  holders,
  numbers,
  things,
  v1,
  v2,
  v3
} from '../fixtures/twins.js'

let directory: string
let object: TestObject
let failed: SimulationObjectFailure[]
let built: TwinBuildProgress[]

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-twin-'))
  failed = []
  built = []
})

afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true })
})

async function create(versions: TestObjectInit['versions'], limits: object = {}): Promise<void> {
  const onSimulationFailed = (each: SimulationObjectFailure): unknown => failed.push(each)
  const onBuilding = (each: TwinBuildProgress): unknown => built.push(each)
  object = await createTestObject({ versions, directory, overrides: { onSimulationFailed, onBuilding, limits } })
}

const at1 = () => object.at(1, numbers)
const at2 = () => object.at(2, colours)
const at3 = () => object.at(3, things)
const containing = (text: string): unknown => expect.stringContaining(text)
const code = (code: string): unknown => expect.objectContaining({ code })

/** Returns all answers of each version. If a version is not served, returns the error code. */
async function answers(): Promise<unknown> {
  const ask = (answer: Promise<unknown>): Promise<unknown> =>
    answer.catch((error: unknown) => (error as { code: string }).code)
  return {
    v1: await ask(at1().all()),
    v2: await ask(at2().all()),
    blue: await ask(at2().painted('blue')),
    red: await ask(at2().painted('red')),
    v3: await ask(at3().list())
  }
}

const everywhere = {
  v1: [1, 2, 3],
  v2: [1, 2, 3],
  blue: [1, 2],
  red: [3],
  v3: [
    [1, 'blue'],
    [2, 'blue'],
    [3, 'red']
  ]
}

async function introduced(): Promise<void> {
  await create([v1, v2(), v3])
  await at1().insert(1)
  await object.introduce(2)
  await object.introduce(3)
  await at1().insert(2)
  await at2().paint(3, 'red')
}

describe('a twin', () => {
  it('is built at the introduction, and afterwards follows the commands of both versions', async () => {
    await introduced()
    expect(await answers()).toEqual(everywhere)
    await at3().keep(4, 'red')
    await at3().drop(1)
    await at1().delete(2)
    expect(await answers()).toEqual({
      v1: [3, 4],
      v2: [3, 4],
      blue: [],
      red: [3, 4],
      v3: [
        [3, 'red'],
        [4, 'red']
      ]
    })
  })

  it('changes no answer by upgrading, rolling back and upgrading again, whatever is called in between (R10, R22)', async () => {
    await introduced()
    for (const event of [() => object.upgrade(2), () => object.rollBack(1), () => object.upgrade(2)]) {
      await event()
      expect(await answers()).toEqual(everywhere)
      await at1().insert(9)
      await at3().drop(9)
      await at2().paint(2, 'red')
      await at2().paint(2, 'blue')
      expect(await answers()).toEqual(everywhere)
    }
    await object.commit()
    await object.upgrade(3)
    expect(await answers()).toEqual(everywhere)
  })

  it('upgrades, rolls back and commits in the running process', async () => {
    await introduced()
    const { host } = object
    const commits = host.stats().commits
    await object.upgrade(2)
    await object.rollBack(1)
    await object.upgrade(2)
    await object.commit()
    expect(object.host).toBe(host)
    expect(host.stats().commits).toBe(commits + 4)
    expect(host.describe().map(each => [each.revision, each.role])).toEqual([
      [2, 'object'],
      [1, 'past'],
      [3, 'future']
    ])
  })

  it('needs a new process for an upgrade that changes the durability', async () => {
    await introduced()
    const takeOver = vi.spyOn(object.host, 'takeOver')
    await object.upgrade(2)
    const [plan] = takeOver.mock.calls[0]!
    expect(await object.host.takeOver({ ...plan, durability: 'disk' })).toBeUndefined()
    expect(await object.host.takeOver(plan)).toBeDefined()
  })

  it('gives the same answers after a crash or restart at any of these moments', async () => {
    await introduced()
    for (const event of [
      () => object.upgrade(2),
      () => object.rollBack(1),
      () => object.upgrade(2),
      () => object.commit()
    ]) {
      await event()
      await object.crash()
      expect(await answers()).toEqual(everywhere)
      await object.restart()
      expect(await answers()).toEqual(everywhere)
    }
  })

  it('can roll back after a restart without another process, because the old class is loaded', async () => {
    await introduced()
    await object.upgrade(2)
    await object.restart()
    const { host } = object
    await object.rollBack(1)
    expect(object.host).toBe(host)
    expect(await answers()).toEqual(everywhere)
  })

  it('runs a repeated request once, also if the upgrade happened in between (R12)', async () => {
    await introduced()
    const session = await object.openSession()
    const paint = (seq: number, colour: string): Promise<unknown> =>
      object.call(2, 'paint', [3, colour], { session, seq, doneBelow: 1 })
    await paint(1, 'blue')
    await object.upgrade(2)
    await at1().delete(3)
    await paint(1, 'blue')
    await object.rollBack(1)
    await paint(1, 'blue')
    expect(await at1().all()).toEqual([1, 2])
    await paint(2, 'red')
    expect(await at2().colourOf(3)).toBe('red')
  })

  it('lets earlier commands end before the upgrade, while queries continue', async () => {
    await introduced()
    const events = [
      at1().insert(10),
      object.upgrade(2),
      at1().insert(11),
      at3().list(),
      object.rollBack(1),
      at2().all()
    ]
    await Promise.all(events)
    expect(await at1().all()).toEqual([1, 2, 3, 10, 11])
    expect(await at2().painted('blue')).toEqual([1, 2, 10, 11])
  })

  it('deletes the old state after the retirement, once the operator does not need it any more', async () => {
    await introduced()
    await object.upgrade(2)
    const meta = await object.retire(1)
    expect(Object.keys(meta.spaces.past)).toEqual([])
    expect(await answers()).toEqual({ ...everywhere, v1: 'UnknownVersion' })
    expect(meta.kept).toMatchObject([{ current: 1, revision: 1 }])
    expect(await object.host.keepStates('all')).toMatchObject([{ version: 1 }])
    await object.host.keepStates([])
    await vi.waitUntil(() => !object.host.stats().cleaning, 30_000)
    await object.close()
    expect(await spacesIn(join(directory, 'state-1'))).toEqual(
      [meta.spaces.object, ...Object.values(meta.spaces.future)].sort()
    )
  })

  it('upgrades an object that is several versions behind in one step, with the same answers as one that upgraded on time', async () => {
    await create([v1, v2(), v3])
    for (const x of [1, 2, 3]) await at1().insert(x)
    await object.upgrade(3)
    const all = { v1: [1, 2, 3], v2: [1, 2, 3], blue: [1, 2, 3], red: [], v3: [1, 2, 3].map(x => [x, 'blue']) }
    expect(await answers()).toEqual(all)
    await at1().delete(2)
    await at2().paint(1, 'red')
    expect(await answers()).toEqual({
      v1: [1, 3],
      v2: [1, 3],
      blue: [3],
      red: [1],
      v3: [
        [1, 'red'],
        [3, 'blue']
      ]
    })
  })

  it('lets such an object roll back to its first version, with all acknowledged changes (R22)', async () => {
    await create([v1, v2(), v3])
    for (const x of [1, 2, 3]) await at1().insert(x)
    await object.upgrade(3)
    await at1().delete(2)
    await at2().paint(1, 'red')
    const before = await answers()
    const meta = await object.rollBack(1)
    expect(meta).toMatchObject({
      current: 1,
      spaces: { past: {}, future: { 2: expect.any(String) as string, 3: expect.any(String) as string } }
    })
    expect(await answers()).toEqual(before)
    await at1().insert(7)
    expect(await answers()).toMatchObject({ v1: [1, 3, 7], v2: [1, 3, 7], blue: [3, 7], red: [1] })
  })
})

describe('a twin that fails', () => {
  it.each(['never', 'before the upgrade', 'on trial'])('is set aside only if it has had a command: %s', async when => {
    await create([v1, v2()])
    await at1().insert(1)
    await object.introduce(2)
    if (when === 'on trial') await object.upgrade(2)
    if (when !== 'never') await at2().paint(1, 'red')
    if (when === 'on trial') await object.rollBack(1)
    await at1().insert(failureTriggers.v2)
    await object.restart()
    await vi.waitUntil(() => !object.host.stats().cleaning, 30_000)
    const texts = listSetAsideData(join(directory, 'state-1')).map(({ path }) => readFile(path, 'utf8'))
    expect(await Promise.all(texts)).toEqual(when === 'never' ? [] : [containing('red')])
  })

  it('before the upgrade stops serving its version, and no call to the old version fails', async () => {
    await introduced()
    await at1().insert(failureTriggers.v2)
    expect(await answers()).toMatchObject({ v1: [1, 2, 3, failureTriggers.v2], v2: 'NotYet', v3: 'NotYet' })
    expect(failed).toMatchObject([{ revision: 2, role: 'future', cause: containing('the new twin fails') }])
  })

  it('affects only the twins that depend on it', async () => {
    await introduced()
    await at2().paint(failureTriggers.v3, 'red')
    expect(await answers()).toMatchObject({
      v1: [1, 2, 3, failureTriggers.v3],
      red: [3, failureTriggers.v3],
      v3: 'NotYet'
    })
  })

  it('in the shadow that updates the running object rolls back its own call', async () => {
    await introduced()
    await expect(at2().paint(failureTriggers.v1, 'red')).rejects.toThrow(code('NotYet'))
    expect(await answers()).toMatchObject({ v1: [1, 2, 3], v2: 'NotYet', v3: 'NotYet' })
    expect(failed).toMatchObject([{ revision: 2, role: 'future', cause: containing('the old twin fails') }])
  })

  it('stops the dependent twins whose shadows it cannot trigger', async () => {
    await introduced()
    await at1().insert(failureTriggers.opaque)
    expect(await answers()).toMatchObject({
      v1: [1, 2, 3, failureTriggers.opaque],
      blue: [1, 2, failureTriggers.opaque],
      v3: 'NotYet'
    })
  })

  it.each([
    ['a call of the new version', () => at2().paint(failureTriggers.v1, 'red')],
    ['a call of the old version', () => at1().insert(failureTriggers.v2)]
  ])('on trial rolls back %s, and the peer can still roll back', async (_, call) => {
    await introduced()
    await object.upgrade(2)
    await expect(call()).rejects.toThrow(code('Upgrading'))
    expect(await answers()).toEqual(everywhere)
    expect(failed).toMatchObject([{ revision: 1, role: 'past' }])
    await object.rollBack(1)
    expect(await answers()).toEqual(everywhere)
  })

  it('after the commit undoes the command at either version, and keeps serving both', async () => {
    await introduced()
    await object.upgrade(2)
    await object.commit()
    await expect(at2().paint(failureTriggers.v1, 'red')).rejects.toThrow(code('Upgrading'))
    await expect(at1().insert(failureTriggers.v2)).rejects.toThrow(code('Upgrading'))
    expect(await answers()).toEqual(everywhere)
  })
})

describe('building the state of a twin', () => {
  const slow = { buildSliceMs: 0, buildLastRoundMax: 1 }

  it('continues while calls change both mapped and unmapped entries', async () => {
    await create([v1, v2(), v3], slow)
    for (let x = 0; x < 300; x++) await at1().insert(x)
    await object.beginToIntroduce(2)
    await expect(at2().all()).rejects.toThrow(code('NotYet'))
    for (let x = 0; x < 300; x += 2) await at1().delete(x)
    for (let x = 300; x < 320; x++) await at1().insert(x)
    expect(object.host.stats().building).toEqual([2])
    await object.host.built()
    const left = await at1().all()
    expect(await answers()).toMatchObject({ v2: left, blue: left, red: [] })
    expect(built.at(-1)).toMatchObject({ revision: 2 })
    expect(object.host.stats().building).toEqual([])
  })

  it('does not delay a drain, even if a slice waits for a command that does not end', async () => {
    await create([v1, v2()], slow)
    for (let x = 0; x < 200; x++) await at1().insert(x)
    await object.beginToIntroduce(2)
    const hanging = object.call(1, 'hang', []).catch((error: unknown) => error)
    expect(object.host.stats().building).toEqual([2])
    expect(await object.host.drain(50)).toEqual({ cut: 1 })
    expect(await hanging).toMatchObject({ code: 'Upgrading' })
  })

  it('starts again after a crash in the middle, and leaves no data of the first attempt', async () => {
    await create([v1, v2()], slow)
    for (let x = 0; x < 200; x++) await at1().insert(x)
    await object.beginToIntroduce(2)
    await at1().insert(500)
    expect(object.host.stats().building).toEqual([2])
    await object.crash()
    expect(await at2().all()).toEqual(await at1().all())
    const meta = await object.commit()
    await vi.waitUntil(() => !object.host.stats().cleaning, 30_000)
    await object.close()
    expect(await spacesIn(await newestState())).toEqual(
      [meta.spaces.object, ...Object.values(meta.spaces.future)].sort()
    )
  })

  it('keeps the right value if a key moves from one entry to another', async () => {
    await create([badges, holders], slow)
    const wearing = object.at(1, badgesContract)
    for (let x = 0; x < 100; x++) await wearing.give(`p${x}`, `b${x}`)
    await object.beginToIntroduce(2)
    for (let x = 0; x < 99; x++) await wearing.swap(`p${x}`, `p${x + 1}`)
    await wearing.take('p50')
    expect(object.host.stats().building).toEqual([2])
    await object.host.built()
    expect(failed).toEqual([])
    const expected = (await wearing.all()).map(([person, badge]) => [badge, person])
    expect(await object.call(2, 'all', [])).toEqual(expected.sort(([a], [b]) => ((a ?? '') < (b ?? '') ? -1 : 1)))
  })

  it.each<[string, Mapping, RegExp, simulationMsMax?: number]>([
    [
      'two entries write the same key',
      async (_, { newState }) => newState.put('same', 1),
      /the entries "1" and "2" write the same key/
    ],
    [
      'the mapping throws',
      ({ key }) => {
        if (key === '2') throw new Error('no two')
      },
      /the mapping of "2" failed: no two/
    ],
    ['the mapping never answers', () => new Promise(() => undefined), /took longer than 100 ms/, 100]
  ])('fails the introduction if %s, and no call fails', async (_, mapping, cause, simulationMsMax = 3_600_000) => {
    await create([v1, v2(mapping)], { simulationMsMax })
    await at1().insert(1)
    await at1().insert(2)
    await object.introduce(2)
    expect(failed).toMatchObject([{ revision: 2, role: 'future', cause: expect.stringMatching(cause) as unknown }])
    await at1().insert(3)
    expect(await answers()).toMatchObject({ v1: [1, 2, 3], v2: 'NotYet' })
  })

  it('succeeds although a slow call blocks the host for longer than the time limit of the mapping', async () => {
    const whileBlocked: Mapping = async ({ key }, { newState }) => {
      setImmediate(() => {
        const endMs = performance.now() + 300
        while (performance.now() < endMs);
      })
      for (let turn = 0; turn < 3; turn++) await new Promise(resolve => setImmediate(resolve))
      await newState.put(key, 'blue')
    }
    await create([v1, v2(whileBlocked)], { simulationMsMax: 100 })
    await at1().insert(1)
    await object.introduce(2)
    expect(failed).toEqual([])
  })

  it('maps an entry again if another entry that it has read changes', async () => {
    const withNext: Mapping = async ({ key }, { oldState, newState }) => {
      await newState.put(key, (await oldState.has(String(Number(key) + 1))) ? 'blue' : 'red')
    }
    await create([v1, v2(withNext)], slow)
    for (let x = 0; x < 100; x++) await at1().insert(x)
    await object.beginToIntroduce(2)
    for (let x = 1; x < 100; x += 2) await at1().delete(x)
    await object.host.built()
    for (let x = 0; x < 100; x += 2) expect(await at2().colourOf(x), String(x)).toBe('red')
  })
})

async function newestState(): Promise<string> {
  const numbers = (await readdir(directory)).map(name => Number(name.replace('state-', '')))
  return join(directory, `state-${Math.max(...numbers)}`)
}

async function spacesIn(folder: string): Promise<string[]> {
  const db = new Level<Buffer, Buffer>(folder, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  const keys = await db.keys({ gte: Buffer.from('d!'), lt: Buffer.from('d"') }).all()
  await db.close()
  return [...new Set(keys.map(key => key.toString('latin1').split('!')[1] ?? ''))].sort()
}
