import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, expect, test } from 'vitest'
import { createAnnouncementContent, startPeer, stopPeers, temporaryDirectory, until, type TestPeer } from '../peers.js'

const network = 'ab'.repeat(32)
const rates = { urgentPerMinute: 600 }
afterEach(stopPeers)

/** Returns the data directory of a stopped peer, and a copy of it. */
async function copied(): Promise<readonly [original: string, copy: string]> {
  const peer = await startPeer({ network })
  const root = peer.directory.paths.root
  await peer.stop()
  const copy = join(await temporaryDirectory(), 'copy')
  await cp(root, copy, { recursive: true })
  return [root, copy]
}

async function startAnnouncing(init: Partial<Parameters<typeof startPeer>[0]>): Promise<TestPeer> {
  const peer = await startPeer({ network, rates, ...init })
  peer.announcements.announce(createAnnouncementContent(1))
  return peer
}

const standings = (...peers: readonly TestPeer[]) => peers.map(({ run }) => run.standing)

test('two copies of a peer without a common neighbour detect each other, and only the first accepts commands', async () => {
  const [root, copy] = await copied()
  const near = await startAnnouncing({})
  const far = await startAnnouncing({ bootstrap: [near.address] })
  const first = await startAnnouncing({ root, bootstrap: [near.address] })
  await new Promise(resolve => first.sync.onSynced(resolve))
  const second = await startAnnouncing({ root: copy, bootstrap: [far.address] })
  await until(() => standings(first, second).join() === 'first,second', 'both know')
  expect(first.run.findCommandRejection()).toBeUndefined()
  expect(second.run.findCommandRejection()).toMatchObject({ code: 'Copied', detail: { executed: 'no' } })
  await until(() => far.statements.get(first.id)?.run?.id === first.run.id, 'others hear the first')
  await second.stop()
  const again = await startAnnouncing({ root: copy, bootstrap: [far.address] })
  expect(standings(first, again)).toEqual(['first', 'second'])
})

test("the operator's choice survives restarts, and the other copy stops announcing", async () => {
  const [root, copy] = await copied()
  const neighbour = await startAnnouncing({})
  const bootstrap = [neighbour.address]
  const first = await startAnnouncing({ root, bootstrap })
  await new Promise(resolve => first.sync.onSynced(resolve))
  const second = await startAnnouncing({ root: copy, bootstrap })
  await until(() => standings(first, second).join() === 'first,second', 'both know')
  expect(await second.announcements.chooseThisCopy()).toBe(true)
  expect(await second.announcements.chooseThisCopy()).toBe(false)
  await until(() => standings(first, second).join() === 'dismissed,alone', 'the first knows')
  expect(first.announcements.ownEnvelope()).toBeUndefined()
  await Promise.all([first.stop(), second.stop()])
  const again = [await startAnnouncing({ root, bootstrap }), await startAnnouncing({ root: copy, bootstrap })] as const
  expect(standings(...again)).toEqual(['dismissed', 'alone'])
  expect(again.map(({ run }) => run.describeProblem() === undefined)).toEqual([false, true])
})

test('a peer that was restored from a backup continues with higher epochs than before, also after a restart', async () => {
  const [root, backup] = await copied()
  const neighbour = await startAnnouncing({})
  const bootstrap = [neighbour.address]
  for (let starts = 0; starts < 3; starts++) {
    const peer = await startAnnouncing({ root, bootstrap })
    await until(() => neighbour.statements.get(peer.id)?.run?.id === peer.run.id, 'it is heard')
    await peer.stop()
  }
  const restored = await startAnnouncing({ root: backup, bootstrap })
  await until(() => neighbour.statements.get(restored.id)?.run?.id === restored.run.id, 'it is heard')
  expect(restored.run.standing).toBe('alone')
  const epoch = restored.announcements.ownEpoch()
  expect(epoch).toBeGreaterThan(restored.directory.bootEpoch)
  await restored.stop()
  const again = await startAnnouncing({ root: backup, bootstrap })
  expect(again.directory.bootEpoch).toBe(epoch + 1)
})
