import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { createReadSender, defaultReplayTiming, runReplayPass } from '../src/replay/replay.js'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

/** Sends 50 reads that take two seconds each, and returns how many the pass has got to. */
async function countAsked(response) {
  const send = () => {
    vi.advanceTimersByTime(2000)
    return Promise.resolve(response)
  }
  const reads = Array.from({ length: 50 }, () => ({ send }))
  const pace = { ...defaultReplayTiming, signal: new AbortController().signal }
  const results = await runReplayPass(reads, pace, (read, pass) =>
    createReadSender({}, pace.hangMs, pass)(read).then(() => true)
  )
  return results.size
}

it('continues for as long as a slow release responds', async () => {
  expect(await countAsked({ status: 200 })).toBe(50)
})

it('ends once the release has been silent for its time limit', async () => {
  expect(await countAsked(undefined)).toBe(3)
})
