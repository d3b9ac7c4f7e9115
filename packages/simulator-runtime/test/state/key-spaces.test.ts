import { SerialDatabase } from '@instar/disk/level'
import { MemoryLevel } from 'memory-level'
import { expect, it, vi } from 'vitest'
import { deleteUnusedKeySpaces, toKeySpacePrefix } from '../../src/state/key-spaces.js'

it('deletes a large state in parts, and leaves its neighbours as they are', async () => {
  const db = new MemoryLevel<Buffer, Buffer>({ keyEncoding: 'buffer', valueEncoding: 'buffer' })
  const keys = ['a', 'b', 'c'].flatMap(space =>
    Array.from({ length: 1200 }, (_, i) => `${toKeySpacePrefix(space)}${i}`)
  )
  await db.batch(keys.map(key => ({ type: 'put', key: Buffer.from(key), value: Buffer.of(1) })))
  const pause = vi.fn(() => Promise.resolve())
  const options = { signal: new AbortController().signal, pause }
  expect(await deleteUnusedKeySpaces(new SerialDatabase(db), space => space !== 'b', options)).toBe(1)
  expect(pause).toHaveBeenCalledTimes(3)
  expect((await db.keys().all()).map(String)).toEqual(keys.filter(key => !key.startsWith(toKeySpacePrefix('b'))).sort())
})
