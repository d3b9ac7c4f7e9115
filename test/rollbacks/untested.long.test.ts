import { expect, test } from 'vitest'
import { quickReleaseOptions } from '../fixtures/releases.js'
import { send, start } from './untested.js'

test('a canary that refuses all calls holds the other peer past the deadline', { timeout: 120_000 }, async () => {
  const { author, peers } = await start(2)
  for (const peer of peers) await send(peer, 20, 200)
  const terms = '--health idle-commit:1h --deadline 20s --deadline-spread 0s --timeout 1s'
  const release = author.fail(1, `release refuses ${quickReleaseOptions} ${terms}`)
  const runs = () => Promise.all(peers.map(async peer => (await peer.status()).running.version))
  await expect.poll(runs, { timeout: 60_000 }).toContain(2)
  const first = (await runs()).indexOf(2)
  const [canary, other] = [peers[first]!, peers[1 - first]!]
  await send(canary, 20, 403)
  expect(await release).toContain('Version 2 is inconclusive')
  await other.until('knows of the inconclusive result', ({ problems }) =>
    problems.some(each => each.includes('is inconclusive at'))
  )
  const { code, out, err } = await author.run(`status --check --data peer-${2 - first}`)
  expect([code, out + err]).toEqual([1, expect.stringMatching(/accepted only 0 of 20 calls.*`instar resume 2`/)])

  await other.until('is overdue', ({ problems }) => problems.some(each => /overdue.*inconclusive/.test(each)))
  await author.succeed('resume 2 --reason expected --yes')
  await other.until('goes on', ({ running }) => running.version === 2)
})
