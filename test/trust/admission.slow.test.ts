// Tests of admission with real peers. Only admitted peers can delay upgrades or influence other decisions (R21).
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { intSet } from '@instar/examples'
import {
  createLocalNetwork,
  LocalPeer,
  runInstar,
  type LocalNetwork,
  type LocalNetworkInit
} from '@instar/local-network'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { runsEverything } from '../fixtures/selection.js'

let network: LocalNetwork
const others: LocalPeer[] = []
afterEach(async () => {
  await Promise.all(others.splice(0).map(peer => peer.stop()))
  await network.stop()
})

const create = async (init: Partial<LocalNetworkInit> = {}) => {
  network = await createLocalNetwork({ classes: [intSetModule(1)], ...init })
}

/** Runs a command for the operator of the first peer, with the admission key. */
async function instar(first: LocalPeer, ...words: readonly string[]): Promise<readonly Record<string, unknown>[]> {
  const args = [...words, '--keys', network.keysDirectory, '--data', first.dataDirectory, '--json']
  const { code, out, err } = await runInstar(args)
  expect([code, err.includes('instar: ')], `${words.join(' ')}: ${err}${out}`).toEqual([0, false])
  return out
    .split('\n')
    .filter(line => line !== '')
    .map(line => JSON.parse(line) as Record<string, unknown>)
}

/** Options that write the signed document to a file, without asking for confirmation or waiting for other peers. */
const signed = (file: string) => ['--yes', '--wait', '0s', '--out', join(network.directory, file)]

/** Starts a peer that joins with this ticket. The ticket need not contain an invitation. */
async function joinWith(name: string, ticket: string): Promise<LocalPeer> {
  const peer = new LocalPeer(name, join(network.directory, name), async () => ticket)
  others.push(peer)
  await peer.start()
  return peer
}

const countsAt = (at: LocalPeer, peer: LocalPeer, counts: boolean) =>
  at.until(`${peer.name} ${counts ? 'counts' : 'does not count'}`, ({ peers }) =>
    peers.some(each => each.peer === peer.id && each.admitted === counts)
  )
/** The short id of a peer, as `instar status` and `instar why` show it. */
const shortName = ({ id }: LocalPeer) => `…${id.slice(-8)}`

test('a network admits its first peer and those with an invitation; other peers can join and serve, but influence upgrades only once admitted', async () => {
  await create()
  const [first] = (await network.startPeers(['first'])) as [LocalPeer]
  expect((await first.status()).admission).toMatchObject({ policy: 'certificate', admitted: true })
  const [{ ticket } = {}] = await instar(first, 'ticket')
  const guest = await joinWith('guest', String(ticket))
  await countsAt(first, guest, true)
  await countsAt(guest, first, true)

  // A peer without an invitation can join and answer calls. The other peers show it as not admitted.
  const stranger = await joinWith('stranger', await network.ticket())
  await countsAt(first, stranger, false)
  const client = await network.client()
  const set = client.object(intSet, stranger.id, { version: 1, deadlineMs: 30_000 })
  await set.insert(1)
  expect(await set.contains(1)).toBe(true)
  await stranger.until('it says what to do', ({ problems }) =>
    problems.join().includes(`instar admit ${stranger.id} --class IntSet`)
  )
  const admitted = await instar(first, 'admit', shortName(stranger), '--expires', '20d')
  expect(admitted.at(-1)).toMatchObject({ peer: stranger.id, outcome: 'handedOver' })
  await countsAt(first, stranger, true)

  // One command renews all certificates that came from an invitation or expire soon.
  const renewed = await instar(first, 'admit', '--all', '--yes')
  expect(renewed.map(each => each['peer']).sort()).toEqual([guest.id, stranger.id].sort())
  const inDays = (days: number) => Date.now() + days * 86_400_000
  await first.until('both are admitted by name for longer', ({ peers }) =>
    peers.every(
      ({ certificate }) =>
        certificate !== undefined &&
        certificate.invitation === undefined &&
        Date.parse(certificate.expires) > inDays(80)
    )
  )
  expect(await instar(first, 'admit', '--all', '--yes')).toEqual([{ admitted: 0 }])
})

test.runIf(runsEverything)('a peer whose only neighbour is a stranger downloads no new version', async () => {
  await create()
  const [first, cutOff] = (await network.startPeers(['first', 'cut-off'])) as [LocalPeer, LocalPeer]
  const stranger = await joinWith('stranger', await network.ticket())
  await countsAt(cutOff, first, true)
  await countsAt(cutOff, stranger, false)
  await cutOff.stop()
  await network.upgrade(first, { modules: [intSetModule(2)], schedule: 'manual', introduceOver: '0s', probation: '0s' })
  const phaseOf = ({ versions }: PeerStatus) => versions.find(({ version }) => version === 2)?.phase
  await stranger.until('has the code', status => phaseOf(status) === 'waiting')
  await first.stop()

  // The peer has also lost the code of its running version. It may fetch that from the stranger.
  await rm(join(cutOff.dataDirectory, 'bundles'), { recursive: true })
  await cutOff.start()
  await cutOff.until('serves version 1', ({ served }) => served !== undefined)
  const waiting = await cutOff.until('says why it waits', ({ problems }) =>
    problems.join().includes('waits for a connection to an admitted peer')
  )
  expect(phaseOf(waiting)).toBe('fetching')
  await first.start()
  await cutOff.until('has the code', status => phaseOf(status) === 'waiting')
})

test.runIf(runsEverything)(
  'in an open network, a revoked peer is ignored and delays no upgrade until the revocation is undone',
  async () => {
    await create({ policy: 'open' })
    const [first, second, liar] = (await network.startPeers(['first', 'second', 'liar'])) as [
      LocalPeer,
      LocalPeer,
      LocalPeer
    ]
    for (const at of [first, second]) await countsAt(at, liar, true)
    await instar(first, 'revoke', shortName(liar), ...signed('revocation.json'))
    for (const at of [first, second]) await countsAt(at, liar, false)
    await liar.until('it knows why', ({ problems }) => problems.join().includes(`instar revoke --undo ${liar.id}`))

    // Kill the peer to show that the upgrade no longer waits for it. If the peer were still admitted, the upgrade would wait ten minutes
    // (§1).
    await liar.kill()
    await network.upgrade(first, { modules: [intSetModule(2)], stable: '0s' })
    for (const peer of [first, second])
      await peer.until('runs version 2', ({ running, floor }) => running.version === 2 && floor === 2)

    await instar(first, 'revoke', '--undo', shortName(liar), ...signed('undone.json'))
    await liar.start()
    for (const at of [first, second]) await countsAt(at, liar, true)
  }
)

test.runIf(runsEverything)(
  'no peer waits for one that was declared gone, and that peer takes part again after its next start',
  async () => {
    await create()
    const [first, second, away] = (await network.startPeers(['first', 'second', 'away'])) as [
      LocalPeer,
      LocalPeer,
      LocalPeer
    ]
    for (const at of [first, second]) await countsAt(at, away, true)
    await away.kill()
    await network.upgrade(first, { modules: [intSetModule(2)], stable: '0s', retireAfter: '0s' })
    const waiting = await first.until('it waits for the peer that is away', ({ versions }) =>
      versions.some(({ version, reason }) => version === 2 && reason?.includes(shortName(away)) === true)
    )
    expect(waiting.running.version).toBe(1)

    await instar(first, 'gone', shortName(away), ...signed('gone.json'))
    for (const peer of [first, second]) {
      await peer.until('has retired version 1', ({ running, served }) => running.version === 2 && served?.[0] === 2)
      await countsAt(peer, away, false)
    }

    await away.start()
    await away.until('follows', ({ running }) => running.version === 2)
    for (const peer of [first, second]) await countsAt(peer, away, true)
    expect((await first.status()).admission.excluded).toEqual([])
  }
)
