import { afterEach, test } from 'vitest'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'

const network = 'ab'.repeat(32)
afterEach(stopPeers)

test('20 peers on one machine receive all announcements and subscriptions of each other', async () => {
  const first = await startPeer({ network })
  const rest = await Promise.all(Array.from({ length: 19 }, () => startPeer({ network, bootstrap: [first.address] })))
  const all = [first, ...rest]
  await until(() => all.every(each => each.overlay.neighbours().size >= 8), 'everyone has neighbours', 180_000)
  for (const each of all) each.announcements.announce(createAnnouncementContent(1))
  await until(() => all.every(each => each.statements.size === 19), 'everyone hears everyone', 60_000)
  for (const each of all) each.announcements.announce(createAnnouncementContent(2))
  await until(
    () => all.every(each => [...each.statements.values()].every(statement => statement.running.version === 2)),
    'everyone hears the change',
    60_000
  )
  // With its default settings, gossipsub would ignore most of the peers, because they share one IP address.
  const unheard = () =>
    all.filter(each => each.announcements.listSubscribers().length !== each.overlay.neighbours().size)
  await until(() => unheard().length === 0, 'every neighbour follows the topic')
}, 360_000)
