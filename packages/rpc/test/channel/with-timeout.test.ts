import { setImmediate } from 'node:timers/promises'
import { queryObjects } from 'node:v8'
import { expect, it } from 'vitest'
import { signalWithTimeout } from '../../src/channel/with-timeout.js'

it('keeps no signal in memory after its timeout, also if another signal was derived from it', async () => {
  const { signal } = new AbortController()
  const before = queryObjects(AbortSignal, { format: 'count' })
  for (let i = 0; i < 100; i++) AbortSignal.any([signalWithTimeout(signal, 1)])
  // Timers of the same duration fire in order.
  await new Promise(resolve => setTimeout(resolve, 1))
  await setImmediate()
  expect(queryObjects(AbortSignal, { format: 'count' }) - before).toBeLessThan(10)
  expect(signal.aborted).toBe(false)
})
