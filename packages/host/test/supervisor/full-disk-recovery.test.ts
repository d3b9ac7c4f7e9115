import { InstarError } from '@instar/formats'
import { expect, test, vi } from 'vitest'
import { FullDiskRecovery } from '../../src/supervisor/full-disk-recovery.js'

const full = new InstarError('DiskFull', 'The disk is full.')
const damaged = new InstarError('StateDamaged', 'The state cannot be written.')

function watched() {
  vi.useFakeTimers({ now: 0, toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  const world = { error: full as InstarError | undefined, room: false, calls: [] as number[] }
  const spent = new FullDiskRecovery({
    directory: '/nowhere',
    broken: () => world.error,
    onRoom: () => world.calls.push(performance.now()),
    now: () => performance.now(),
    hasRoom: async () => world.room
  })
  return { world, spent, pass: (ms: number) => vi.advanceTimersByTimeAsync(ms) }
}

test('a host that failed because of a full disk is replaced once there is free space', async () => {
  const { world, spent, pass } = watched()
  spent.handleWriteFailure()
  await pass(60_000)
  expect(world.calls).toEqual([])
  world.room = true
  await pass(2000)
  expect(world.calls).toHaveLength(1)
  world.error = undefined
  await pass(600_000)
  expect(world.calls).toHaveLength(1)
  spent.stop()
  vi.useRealTimers()
})

test('retries less and less often if writing fails although there is free space', async () => {
  const { world, spent, pass } = watched()
  world.room = true
  spent.handleWriteFailure()
  await pass(300_000)
  const pauses = world.calls.slice(1).map((at, i) => at - world.calls[i]!)
  expect(pauses.slice(0, 4)).toEqual([4000, 8000, 16_000, 32_000])
  expect(Math.max(...pauses)).toBe(60_000)
  spent.stop()
  await pass(300_000)
  expect(world.calls).toHaveLength(pauses.length + 1)
  vi.useRealTimers()
})

test('a host that failed because of too many open files is replaced too', async () => {
  const { world, spent, pass } = watched()
  world.error = new InstarError('ProcessNotStarted', 'No room for more open files.')
  spent.handleWriteFailure()
  await pass(2000)
  expect(world.calls).toHaveLength(1)
  spent.stop()
  vi.useRealTimers()
})

test('a host that failed for another reason is not replaced', async () => {
  const { world, spent, pass } = watched()
  Object.assign(world, { room: true, error: damaged })
  spent.handleWriteFailure()
  await pass(60_000)
  expect(world.calls).toEqual([])
  spent.stop()
  vi.useRealTimers()
})
