import { expect, test } from 'vitest'
import { QueryRunQueue } from '../../../src/rpc/watch/run-queue.js'

/** Runs one item for each account. Returns the accounts of each round. */
async function runRounds(accounts: string, costMs: number): Promise<string[]> {
  const rounds = new Map<number, string>()
  let nowMs = 0
  const queue = new QueryRunQueue({
    now: () => nowMs,
    pingHost: () => Promise.resolve(),
    async run({ account }) {
      rounds.set(nowMs, (rounds.get(nowMs) ?? '') + account)
      await Promise.resolve()
      nowMs += costMs
    }
  })
  for (const account of accounts) queue.add({ method: 'list', account })
  await expect.poll(() => [...rounds.values()].join('')).toHaveLength(accounts.length)
  return [...rounds.values()]
}

test('the rounds of a cheap query grow, and the accounts take turns', async () => {
  expect(await runRounds('aaaaabb', 1)).toEqual(['a', 'ba', 'baaa'])
})

test('an expensive query runs alone', async () => {
  expect(await runRounds('aaa', 30)).toEqual(['a', 'a', 'a'])
})

test('a run that never ends delays the next one only until the host responds', async () => {
  const events: string[] = []
  const queue = new QueryRunQueue({
    now: () => 0,
    pingHost: async () => void events.push('ping'),
    run: ({ account }) => (events.push(account) === 1 ? new Promise(() => undefined) : Promise.resolve())
  })
  for (const account of ['slow', 'next']) queue.add({ method: 'list', account })
  await expect.poll(() => events).toEqual(['slow', 'ping', 'next'])
})
