import { CallError } from '@instar/formats'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { SelfCheckingWorkload, type StoreClient } from '../src/demo/checked-load.js'
import type { Sibling } from '../src/store/contracts.js'
import { majority } from '../src/store/replica.js'
import { Ring } from '../src/store/ring.js'
import { listUnreplacedWrites, mergeVersionVectors, toSibling } from '../src/store/siblings.js'

describe('the ring', () => {
  it('lets a read ask all former owners of a key after a store has joined', async () => {
    const ids = fc.uniqueArray(fc.uuid(), { minLength: 4, maxLength: 12 })
    await fc.assert(
      fc.property(ids, fc.string(), (stores, key) => {
        const owners = new Ring(stores.slice(1)).ownersOf(key)
        expect(new Set(owners).size).toBe(3)
        expect(new Ring(stores).readersOf(key)).toEqual(expect.arrayContaining(owners))
      })
    )
  })
})

describe('a majority', () => {
  const silent = new Promise<number>(() => undefined)
  const refused = () => Promise.reject<number>(new Error('refused'))

  it('does not wait for the third answer', async () => {
    expect(await majority([Promise.resolve(1), silent, Promise.resolve(3)])).toEqual([1, 3])
  })

  it('fails as soon as half of the calls have failed', async () => {
    await expect(majority([Promise.resolve(1), refused(), silent, refused()])).rejects.toThrow('refused')
  })
})

describe('version vectors', () => {
  const write = (writer: string, time: number, read: readonly Sibling[] = []): Sibling => ({
    value: `at ${time}`,
    time,
    writer,
    seen: { ...mergeVersionVectors(read), [writer]: time }
  })
  const [ada, ben] = [write('ada', 1), write('ben', 2)]

  it('keep both of two concurrent writes, until a writer has read both', () => {
    expect(listUnreplacedWrites([ada, ben, ada])).toEqual([ben, ada])
    const merged = write('cleo', 3, [ada, ben])
    expect(listUnreplacedWrites([ada, merged, ben])).toEqual([merged])
  })

  it('do not revive a value that a write of version 1 has replaced', () => {
    const next = write('cleo', 4, [toSibling({ value: 'old client', time: 3 })])
    expect(listUnreplacedWrites([ada, next])).toEqual([next])
  })

  it('keep a conflict when the repair of version 1 copies its latest value', () => {
    expect(listUnreplacedWrites([toSibling(ben), ada, ben])).toEqual([ben, ada])
  })
})

describe('the load of the demo', () => {
  async function firstError(fault: (sound: StoreClient) => Partial<StoreClient>): Promise<string> {
    const stored = new Map<string, string>()
    const sound: StoreClient = {
      name: 'test',
      read: key => Promise.resolve([stored.get(key)!]),
      write: (key, value) => Promise.resolve(void stored.set(key, value))
    }
    const { promise, resolve } = Promise.withResolvers<Error>()
    const load = new SelfCheckingWorkload(new Map([['page', 'text']]), resolve)
    await load.fill(sound)
    load.start({ ...sound, ...fault(sound) })
    return (await promise).message
  }

  it('notices a lost write', async () => {
    expect(await firstError(() => ({ write: () => Promise.resolve() }))).toMatch(
      /is \["text"\], but should be .*edit 1/
    )
  })

  it('notices a false conflict', async () => {
    expect(await firstError(sound => ({ read: async key => [...(await sound.read(key)), 'stale'] }))).toMatch(/stale/)
  })

  it('does not repeat a call that has reached the wrong contract', async () => {
    const error = new CallError('Failed', { message: 'Store.fetch of peer ada failed with UnknownMethod: no fetch' })
    expect(await firstError(() => ({ read: () => Promise.reject(error) }))).toMatch(/UnknownMethod/)
  })
})
