import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { fetchJson } from '../fixtures/releases.js'
import {
  awaitLine,
  createFeedAuthor,
  listNeighbours,
  listPosts,
  patiently,
  startFeedLine,
  upgradeFeed
} from './topics.js'

test('four nodes in a line understand each other through an upgrade and a rollback', async () => {
  const author = await createFeedAuthor()
  const { peers } = await startFeedLine(author, 4)
  const [first, second, third, last] = peers as [LocalPeer, LocalPeer, LocalPeer, LocalPeer]

  /** Each node broadcasts a post, and each new node also one with a tag. Each must arrive by gossip wherever it fits. */
  async function exchangePosts(round: string, upgraded: readonly LocalPeer[]): Promise<void> {
    await awaitLine(peers)
    const toFormatOf = (peer: LocalPeer, id: string, tags: string[]) =>
      upgraded.includes(peer) ? { id, body: round, tags } : { id, text: round }
    const sent = peers.flatMap(sender =>
      (upgraded.includes(sender) ? [['x'], []] : [[]]).map(tags => ({
        sender,
        tags,
        id: `${round} ${sender.name} ${tags.length}`
      }))
    )
    for (const { sender, id, tags } of sent) await fetchJson(sender, '/posts', toFormatOf(sender, id, tags))
    for (const peer of peers) {
      const expected = sent
        .filter(({ tags }) => tags.length === 0 || upgraded.includes(peer))
        .map(({ sender, id, tags }) => ({
          ...toFormatOf(peer, id, tags),
          source: sender === peer ? 'own' : 'broadcast'
        }))
      const listRound = async () => new Set((await listPosts(peer)).filter(each => each.id.startsWith(round)))
      await expect.poll(listRound, patiently).toEqual(new Set(expected))
    }
    // A neighbour gains less than 10 with all posts of this test, and would lose 1,000 with one rejected message.
    for (const peer of peers)
      for (const { score } of await listNeighbours(peer)) expect(score).toBeGreaterThanOrEqual(0)
  }

  await exchangePosts('before', [])
  author.checksReleases = true
  const plan = await author.succeed(
    'release v2/add-tags.ts --yes --schedule manual --probation 0s --stable 1h --no-wait'
  )
  expect(plan).toMatch(/Checked \/feed\/posts: version 2 reads (\d+) of \1 old messages/)
  for (const peer of [first, last]) await upgradeFeed(author, peer, 2)
  await exchangePosts('mixed', [first, last])
  const countsOf = async (peer: LocalPeer) => (await peer.status()).callsPerVersion[2]
  await expect.poll(() => countsOf(second), patiently).toEqual({ calls: 4, disallowed: 2, errors: 0 })

  // After its upgrade, a node's own sync fetches the posts that it could not hold.
  await upgradeFeed(author, third, 2)
  const listTagged = async () =>
    (await listPosts(third)).filter(each => each.tags?.length === 1).map(each => each.source)
  await expect.poll(listTagged, patiently).toEqual(['sync', 'sync'])

  await author.succeed(`halt --local 2 --yes --data ${third.dataDirectory}`)
  await third.until('has rolled back', ({ running }) => running.version === 1)
  await exchangePosts('after', [first, last])
  expect(await listPosts(third)).toContainEqual({ id: 'mixed first 0', text: 'mixed', source: 'broadcast' })
})
