import { setTimeout as wait } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { BackgroundThrottle } from '../../src/state/background-throttle.js'

/** Tests report a step of this length. If the pace then makes a pause, the test times out. */
const hourMs = 3_600_000

async function durationOf(work: Promise<void>): Promise<number> {
  const begunMs = performance.now()
  await work
  return performance.now() - begunMs
}

it('makes no pause while no calls arrive', async () => {
  await expect(new BackgroundThrottle({ calls: () => 7 }).pauseAfterStep(hourMs)).resolves.toBeUndefined()
})

it('leaves at least a quarter of the time to calls', async () => {
  let calls = 0
  expect(await durationOf(new BackgroundThrottle({ calls: () => calls++ }).pauseAfterStep(90))).toBeGreaterThan(25)
})

it('makes its longest pauses in a busy process, but still goes on', async () => {
  const pace = new BackgroundThrottle()
  let next = setImmediate(function work() {
    next = setImmediate(work)
  })
  // The first pause must be long enough to measure the load.
  await pace.pauseAfterStep(450)
  const pauseMs = await durationOf(pace.pauseAfterStep(20))
  clearImmediate(next)
  expect(pauseMs).toBeGreaterThan(100)
})

it('leaves a slow disk to calls for as long as it has waited for that disk', async () => {
  const pace = new BackgroundThrottle()
  await pace.measureDiskAccess(async () => {
    // A busy machine can stall this process. Such a stall counts as work, so wait until the event loop has been idle long enough.
    const before = performance.eventLoopUtilization()
    while (performance.eventLoopUtilization(before).idle < 50) await wait(10)
  })
  expect(await durationOf(pace.pauseAfterStep())).toBeGreaterThan(20)
})

it('waits until the database has caught up', async () => {
  let looks = 0
  await new BackgroundThrottle({ calls: () => 0, isLagging: () => ++looks < 3 }).pauseAfterStep(hourMs)
  expect(looks).toBe(3)
})

it('goes on after a longer pause if the database never catches up', async () => {
  expect(await durationOf(new BackgroundThrottle({ isLagging: () => true }).pauseAfterStep(2))).toBeGreaterThan(55)
})

it('ends the current pause and all later ones when its signal aborts', async () => {
  const hurry = new AbortController()
  const pace = new BackgroundThrottle({ signal: hurry.signal, isLagging: () => true })
  const resting = pace.pauseAfterStep(hourMs)
  hurry.abort()
  await expect(resting.then(() => pace.pauseAfterStep(hourMs))).resolves.toBeUndefined()
})

it('waits for lagging queries without a time limit', async () => {
  let looks = 0
  await new BackgroundThrottle({ isLagging: () => ++looks < 5 && 'queries' }).pauseAfterStep(0)
  expect(looks).toBe(5)
})
