import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import type { SimulationObjectFailure } from '../../src/peer.js'
import { createTestObject, type TestObject } from '../../src/testing/index.js'
import { createManualDeadlines } from '../fixtures/manual-deadlines.js'
import { createRegisterVersions, hangingShadow, passDeadlinesAtHang } from '../fixtures/registers.js'

const deadlines = createManualDeadlines()
let directory: string
let object: TestObject
let failed: SimulationObjectFailure[]

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-shadows-'))
  failed = []
})

afterEach(async () => {
  hangingShadow.release()
  await object.close()
  await rm(directory, { recursive: true })
})

/** Creates an object that runs version 3. Simulation objects serve versions 1, 2, 4 and 5. */
async function middle({ keepBefore = false, hasRealClock = false } = {}): Promise<void> {
  object = await createTestObject({
    versions: createRegisterVersions(5),
    directory,
    keepBefore,
    overrides: { onSimulationFailed: each => failed.push(each), ...(!hasRealClock && { deadlines }) }
  })
  await object.upgrade(3)
  await object.introduce(5)
}

const put = (version: number, key: string, value = [version]): Promise<unknown> =>
  object.call(version, `put${version}`, [key, value])
/** Returns the commands that each simulation object has mirrored, keyed by version. */
async function recorded(): Promise<Record<number, string[]>> {
  const by: Record<number, string[]> = {}
  for (const version of [1, 2, 4, 5]) {
    const answer = await object
      .call(version, 'recorded', [])
      .catch((error: unknown) => [(error as { code: string }).code])
    by[version] = (answer as string[]).map(line => line.replace(/ \[\[.*$/, ''))
  }
  return by
}
const code = (code: string): unknown => expect.objectContaining({ code })

describe('shadows', () => {
  it('leave no trial data in outer simulation objects after rolling back by copy', async () => {
    object = await createTestObject({ versions: createRegisterVersions(3), directory, keepBefore: true })
    await object.upgrade(2)
    await put(2, 'before')
    await object.commit()
    const before = await object.call(1, 'recorded', [])
    await object.upgrade(3)
    await put(3, 'on trial')
    expect(await object.call(1, 'recorded', [])).not.toEqual(before)
    await object.rollBack(2)
    expect(await object.call(1, 'recorded', [])).toEqual(before)
    await put(2, 'after')
    expect(await object.call(1, 'keys', [])).toEqual(['after', 'before'])
  })

  it('run in every past and future simulation object, starting with those nearest to the object', async () => {
    await middle()
    await put(3, 'k')
    const line = ['k null → [3]']
    expect(await recorded()).toEqual({ 1: line, 2: line, 4: line, 5: line })
  })

  it.each([
    [1, { 1: ['own k'], 2: ['own k'], 4: ['k null → [1]'], 5: ['k null → [1]'] }],
    [2, { 1: ['k null → [2]'], 2: ['own k'], 4: ['k null → [2]'], 5: ['k null → [2]'] }],
    [4, { 1: ['k null → [4]'], 2: ['k null → [4]'], 4: ['own k'], 5: ['k null → [4]'] }],
    [5, { 1: ['k null → [5]'], 2: ['k null → [5]'], 4: ['own k'], 5: ['own k'] }]
  ])(
    'of a call at version %i run once in every simulation object except those that made the call',
    async (version, lines) => {
      await middle()
      await put(version, 'k')
      expect(await recorded()).toEqual(lines)
    }
  )

  it('see the delegate before and after the command, also in ranges and after earlier writes of the same call', async () => {
    await middle()
    await put(3, 'a', [1])
    await object.call(4, 'putTwice4', ['x', [7]])
    const lines = (await object.call(2, 'recorded', [])) as string[]
    expect(lines).toEqual([
      'a null → [1] [[],["a"]]',
      'xa null → [7] [["a"],["a","xa"]]',
      'xb null → [7] [["a","xa"],["a","xa","xb"]]'
    ])
    expect(await object.call(5, 'recorded', [])).toEqual(['a null → [1] [[],["a"]]', 'twice x [["a"],["a","xa","xb"]]'])
  })

  it('are rolled back when the call fails, completely or in part', async () => {
    await middle()
    await expect(put(3, 'refused')).rejects.toEqual(code('OutOfContract'))
    await expect(put(4, 'refused')).rejects.toEqual(code('OutOfContract'))
    expect(await recorded()).toEqual({ 1: [], 2: [], 4: [], 5: [] })
    expect(failed).toEqual([])
  })

  it('of a nested call that failed are rolled back, even if the calling simulation object continues', async () => {
    await middle()
    // Version 5 makes two calls to version 4. The second call fails, but only after the object and versions 1 and 2 have changed their
    // states.
    await object.call(5, 'putTwice5', ['x!', [1]])
    expect(failed).toEqual([])
    expect(await object.call(3, 'keys', [])).toEqual(['x!a'])
    expect(await recorded()).toEqual({ 1: ['x!a null → [1]'], 2: ['x!a null → [1]'], 4: ['own x!a'], 5: [] })
  })

  it('and their writes survive a restart and a crash', async () => {
    await middle()
    await put(3, 'k')
    await object.restart()
    await put(4, 'l')
    await object.crash()
    expect((await recorded())[1]).toEqual(['k null → [3]', 'l null → [4]'])
  })

  it('see concurrent calls in the same way as consecutive ones', async () => {
    await middle()
    await Promise.all(Array.from({ length: 30 }, (_, i) => put((i % 5) + 1, `k${String(i).padStart(2, '0')}`)))
    const lines = await recorded()
    for (const version of [1, 2, 4, 5]) {
      const keys = lines[version]?.map(line => line.replace('own ', '').slice(0, 3))
      expect([...(keys ?? [])].sort()).toEqual(Array.from({ length: 30 }, (_, i) => `k${String(i).padStart(2, '0')}`))
    }
  })
})

function block(ms: number): void {
  const endMs = performance.now() + ms
  while (performance.now() < endMs);
}

describe('a shadow that fails', () => {
  const causes = ['throw', 'command', 'viewed', 'nothing', 'wrong', 'hang']

  it.each(causes)(
    'before the upgrade withdraws its simulation object and those that delegate to it, and affects nothing else (%s)',
    async how => {
      await middle()
      passDeadlinesAtHang(deadlines, 1000)
      const answer = object.call(3, 'put3', [`${how}@4`, [1]], { remainingMs: 2000 })
      expect(await answer).toEqual([])
      hangingShadow.release()
      expect(await object.call(3, 'get', [`${how}@4`])).toEqual([1])
      const lines = await recorded()
      expect(lines).toMatchObject({ 4: ['NotYet'], 5: ['NotYet'] })
      expect(lines[1]).toHaveLength(1)
      expect(failed).toEqual([
        {
          role: 'future',
          revision: 4,
          cause: expect.stringMatching(
            /^the future simulation object of Register \(version 4\) failed in \$put3: /
          ) as unknown,
          by: expect.objectContaining({ caller: 'test', revision: 3 }) as unknown
        }
      ])
      // If the shadow method continues after its time limit, it can neither read nor write.
      if (how === 'hang') {
        await expect(hangingShadow.write).rejects.toMatchObject({ name: 'RequestOver' })
        expect(await hangingShadow.view).toMatchObject({ name: 'RequestOver' })
      }
    }
  )

  it.each([
    ['k', []],
    ['hang@4', [{ revision: 4 }]]
  ])('gets more time while other work blocks the host (%s)', async (key, failures) => {
    await middle({ hasRealClock: true })
    const answer = object.call(3, 'put3', [key, [1]], { remainingMs: 3_600_000 })
    await new Promise(resolve => setImmediate(resolve))
    block(1100)
    const blocking = setInterval(block, 1, 20)
    await answer.finally(() => clearInterval(blocking))
    expect(failed).toMatchObject(failures)
  })

  it.each([
    ['hang@4', 20],
    ['hang@2', 400]
  ])(
    "because its caller's time has run out fails the call, so a short deadline withdraws no version (%s)",
    async (key, remainingMs) => {
      await middle()
      passDeadlinesAtHang(deadlines, remainingMs)
      await expect(object.call(3, 'put3', [key, [1]], { remainingMs })).rejects.toEqual(code('DeadlineExceeded'))
      hangingShadow.release()
      expect(await object.call(3, 'get', [key])).toBeUndefined()
      expect(await recorded()).toEqual({ 1: [], 2: [], 4: [], 5: [] })
      expect(failed).toEqual([])
    }
  )

  it('is recorded in the batch of the call: after a crash the withdrawal stays, and the next start reports it again', async () => {
    await middle()
    await put(3, 'throw@4')
    const meta = await object.crash()
    expect(await object.call(3, 'get', ['throw@4'])).toEqual([3])
    expect(Object.keys(meta.withdrawn?.future ?? {})).toEqual(['4', '5'])
    expect(meta.spaces.future).toEqual({})
    expect(await recorded()).toMatchObject({ 4: ['NotYet'], 5: ['NotYet'] })
    expect(failed.map(each => each.revision)).toEqual([4, 4, 5])
  })

  it('is forgotten when a plan no longer contains the simulation object, which starts again at its next introduction', async () => {
    await middle()
    await put(3, 'throw@4')
    expect((await object.withdraw(4)).withdrawn).toBeUndefined()
    await object.introduce(5)
    expect(await recorded()).toMatchObject({ 4: [], 5: [] })
    await put(3, 'k')
    expect((await recorded())[5]).toEqual(['k null → [3]'])
  })

  it('cannot change the answer', async () => {
    await middle()
    await put(3, 'change@4', [1])
    expect(await put(3, 'change@4', [2])).toEqual([1])
    expect(failed).toEqual([])
  })

  it.each([...causes, 'opaque'])(
    'after the commit undoes only its command, and the caller can retry (%s)',
    async how => {
      await middle()
      const revision = how === 'opaque' ? 1 : 2
      passDeadlinesAtHang(deadlines, 1499)
      const options = { session: await object.openSession(), remainingMs: 1500 }
      await expect(object.call(4, 'put4', [`${how}@2`, [1]], options)).rejects.toMatchObject({
        code: 'Upgrading',
        message: expect.stringContaining(`(version ${revision}) failed, so the command has no effect`) as unknown,
        detail: { executed: 'no' }
      })
      await object.crash()
      expect(failed).toMatchObject([{ role: 'past', revision, by: { method: 'put4' } }])
      expect(await recorded()).toEqual({ 1: [], 2: [], 4: [], 5: [] })
      // The same request number runs again, because no outcome was stored.
      await object.call(4, 'put4', ['k', [1]], options)
      expect(await object.call(1, 'keys', [])).toEqual(['k'])
    }
  )

  it('on trial rolls back the call on both sides, and the call fails with Upgrading', async () => {
    await middle({ keepBefore: true })
    await put(3, 'k')
    await expect(put(3, 'throw@2')).rejects.toEqual(code('Upgrading'))
    expect(await object.call(3, 'get', ['throw@2'])).toBeUndefined()
    const lines = await recorded()
    expect(lines).toEqual({ 1: ['k null → [3]'], 2: ['k null → [3]'], 4: ['k null → [3]'], 5: ['k null → [3]'] })
    expect(failed.map(each => [each.role, each.revision])).toEqual([['past', 2]])
    // The caller can repeat the request, because no outcome was stored.
    const session = await object.openSession()
    await expect(object.call(3, 'put3', ['throw@2', [1]], { session })).rejects.toEqual(code('Upgrading'))
    await expect(object.call(3, 'put3', ['throw@2', [1]], { session })).rejects.toEqual(code('Upgrading'))
    // If a newer version fails, the host stops serving it, even during a trial.
    await put(3, 'throw@5')
    expect((await recorded())[5]).toEqual(['NotYet'])
  })

  it('makes a waiting call at its version fail with NotYet', async () => {
    await middle()
    const [first, second] = [put(3, 'throw@4'), put(4, 'k')]
    await first
    await expect(second).rejects.toEqual(code('NotYet'))
  })
})

describe('an opaque shadow', () => {
  it('withdraws outer simulation objects that need every command, but not its own simulation object', async () => {
    await middle()
    await put(3, 'opaque@4')
    expect(await recorded()).toMatchObject({ 4: ['opaque@4 null → [3]'], 5: ['NotYet'] })
    expect(failed).toEqual([
      {
        role: 'future',
        revision: 5,
        kind: 'opaque',
        cause: expect.stringContaining('cannot follow put3') as unknown,
        by: expect.objectContaining({ caller: 'test', revision: 3 }) as unknown
      }
    ])
    await put(3, 'k')
    expect((await recorded())[4]).toHaveLength(2)
  })
})
