import { expect, onTestFinished, test, vi } from 'vitest'
import { WriteBehindQueue } from '../../src/store/write-behind.js'

test('writes a first change at once, and later changes together', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const batches: string[] = []
  const unstored = new WriteBehindQueue(async keys => void batches.push(keys.join('')))
  for (const key of 'abcb') {
    unstored.add(key)
    await vi.advanceTimersByTimeAsync(1)
  }
  expect(batches).toEqual(['a'])
  await vi.runAllTimersAsync()
  expect(batches).toEqual(['a', 'bc'])
})

test('a flush writes all changes, in batches of limited size', async () => {
  const sizes: number[] = []
  const unstored = new WriteBehindQueue(async keys => void sizes.push(keys.length))
  for (let i = 0; i < 600; i++) unstored.add(`${i}`)
  await unstored.flush()
  expect(sizes).toEqual([256, 256, 88])
})
