import { InstarError } from '@instar/formats'
import type { CoreEvent } from '@instar/core'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { OutageMonitor, type ServiceCondition } from '../src/peer/outage-monitor.js'

const healthy: ServiceCondition = { writeError: undefined, isDiskFull: false, isCopy: false, holdsCalls: false }

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

it.each<[Partial<ServiceCondition>, object]>([
  [{ isDiskFull: true }, { cause: { words: 'the disk is full' } }],
  [{ writeError: new InstarError('StateDamaged', '/srv/peer is damaged.') }, { cause: { code: 'machine' } }],
  [{ isCopy: true }, { cause: { words: expect.stringContaining('another copy') } }],
  [{ holdsCalls: true }, { isPlanned: true }]
])('reports the outage %o once, and its end without waiting for the next check', async (fault, outage) => {
  const facts: CoreEvent[] = []
  let condition = healthy
  const monitor = new OutageMonitor({ condition: () => condition, input: fact => facts.push(fact), beat() {} })
  monitor.start()
  vi.advanceTimersByTime(5000)
  condition = { ...healthy, ...fault }
  vi.advanceTimersByTime(5000)
  condition = healthy
  monitor.onStateChanged()
  await vi.advanceTimersByTimeAsync(0)
  expect(facts).toMatchObject([{ outage }, { fact: 'outage', outage: undefined }])
  monitor.stop()
})
