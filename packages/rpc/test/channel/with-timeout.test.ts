import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'

// Counting objects walks the whole heap, which takes seconds in a worker of the tests. So the count runs in a process of its own.
const script = `
  import { setImmediate, setTimeout } from 'node:timers/promises'
  import { queryObjects } from 'node:v8'
  import { signalWithTimeout } from ${JSON.stringify(new URL('../../dist/channel/with-timeout.js', import.meta.url))}
  const { signal } = new AbortController()
  const before = queryObjects(AbortSignal)
  for (let i = 0; i < 100; i++) AbortSignal.any([signalWithTimeout(signal, 1)])
  // Timers of the same duration fire in order.
  await setTimeout(1)
  await setImmediate()
  console.log(JSON.stringify({ keptCount: queryObjects(AbortSignal) - before, isAborted: signal.aborted }))`

it('keeps no signal in memory after its timeout, also if another signal was derived from it', () => {
  const flags = ['--disable-warning=ExperimentalWarning', '--input-type=module', '--eval', script]
  const { keptCount, isAborted } = JSON.parse(execFileSync(process.execPath, flags, { encoding: 'utf8' }))
  expect(keptCount).toBeLessThan(10)
  expect(isAborted).toBe(false)
})
