import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { instarVersion, parseTicket } from '@instar/formats'
import { sealAnnouncement } from '@instar/network'
import { openDataDirectory, type DataDirectory } from '@instar/network/store'
import { createPeer } from '@instar/node'
import { createCertificateFromInvitation } from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { expect, onTestFinished, test } from 'vitest'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'

const membersCount = 250

/**
 * Creates a stopped peer that has run this class, and stores the announcements of many members in the form of Instar 0.4.0. With
 * `hasNeighbour`, the first peer keeps running as its neighbour.
 */
async function createStoppedPeer(fixture: string, { hasNeighbour = false } = {}) {
  const peersCount = hasNeighbour ? 2 : 1
  const author = await AuthorWorkspace.with({})
  const peers = await author.start(`--class ${join(import.meta.dirname, '../fixtures', fixture)}`, peersCount)
  const last = peers.at(-1)!
  const secret = (await author.succeed('service token create shop --scope read --yes')).trim()
  await fetchJson(last, 'value')
  await expect.poll(() => fetchStatus(last.httpUrl, secret), { timeout: 20_000 }).toBe(200)
  const { network, invitation } = parseTicket(/instar1\S+/.exec(await author.succeed('ticket --keys keys'))![0])
  const bearer = { ...invitation!, document: Buffer.from(invitation!.document, 'base64') }
  await last.stop()
  const dataDirectory = author.path(`peer-${peersCount}`)
  async function withStore<T>(use: (store: DataDirectory['store']) => Promise<T>): Promise<T> {
    const directory = await openDataDirectory(dataDirectory)
    return use(directory.store).finally(() => directory.close())
  }
  await withStore(async store => {
    const running = { version: 1, chainId: (await store.readTrust())!.chainId.slice(0, 16) }
    const content = {
      class: 'Counter',
      groups: [],
      running,
      floor: 1,
      newest: 1,
      versions: [],
      instar: instarVersion
    }
    for (let i = 0; i < membersCount; i++) {
      const key = await generateKeyPair('Ed25519')
      const [peer, nowMs] = [peerIdFromPrivateKey(key).toString(), Date.now()]
      const certificate = Buffer.from(await createCertificateFromInvitation(bearer, { network, peer, nowMs })).toString(
        'base64'
      )
      const envelope = await sealAnnouncement(
        { format: 1, network, peer, epoch: 1, seq: 1, certificate, ...content },
        key
      )
      await store.writeAnnouncements([{ peer, envelope, ...running, receivedAtMs: nowMs }])
    }
  })
  /** Starts the peer, and returns as soon as it listens for HTTP. */
  async function listen() {
    const peer = await createPeer({ dataDirectory, allowPrograms: false })
    onTestFinished(() => peer.stop())
    const started = peer.start()
    while (peer.httpUrl() === undefined) await Promise.race([started, setImmediate()])
    return { peer, started, value: async () => (await fetch(new URL('value', peer.httpUrl()))).json() }
  }
  /** Reads the secret at once, as a command does. */
  async function countMembers(): Promise<number> {
    const [name = '', secret] = readFileSync(join(dataDirectory, 'control.auth'), 'utf8').trim().split(': ')
    const request = get({
      socketPath: join(dataDirectory, 'control.sock'),
      path: '/v1/status',
      headers: { [name]: secret }
    })
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    return ((await json(response)) as { peerCounts: { known: number } }).peerCounts.known
  }
  return { author, secret, withStore, listen, countMembers }
}

async function fetchStatus(url: string, secret: string): Promise<number> {
  return (await fetch(new URL('value', url), { headers: { 'instar-token': secret } })).status
}

test('among many members, a peer takes calls before its roster is loaded, and a stop then loses nothing', async () => {
  const { withStore, listen, countMembers } = await createStoppedPeer('counter.ts')
  const known = [{ peer: 'other', addresses: [], lastSeenMs: 1 }]
  await withStore(store => store.writeKnownPeers(known))
  const early = await listen()
  await Promise.all([expect(early.started).rejects.toMatchObject({ code: 'Stopped' }), early.peer.stop()])
  expect(await withStore(store => store.readKnownPeers())).toEqual(known)

  const { peer, started, value } = await listen()
  const joined: string[] = []
  peer.addEventListener('member:join', ({ detail }) => void joined.push(detail.id))
  expect([peer.members(), peer.addresses()]).toEqual([[], []])
  // A command waits for the whole roster.
  expect(await Promise.all([value(), countMembers()])).toEqual([0, membersCount])
  await started
  expect(peer.members()).toHaveLength(membersCount + 1)
  await peer.stop()
  expect(joined).toEqual([])
  const stored = await withStore(store => store.readAnnouncements())
  expect(stored.filter(each => each.verifiedUnder !== undefined)).toHaveLength(membersCount)
})

test('a class that reads the members finds all of them in its first call', async () => {
  const { secret, listen } = await createStoppedPeer('member-counter.ts')
  const { peer, started, value } = await listen()
  expect(await value()).toBe(membersCount + 1)
  // No neighbour responds, so the peer stops waiting for newer trust documents.
  expect(await fetchStatus(peer.httpUrl()!, secret)).toBe(200)
  await started
})

test('a restarted peer refuses a token that was revoked while it was down, before it loads its roster', async () => {
  const { author, secret, listen } = await createStoppedPeer('counter.ts', { hasNeighbour: true })
  await author.succeed('service token revoke shop --yes')
  const { peer, started } = await listen()
  expect(await fetchStatus(peer.httpUrl()!, secret)).toBe(401)
  expect([peer.members(), peer.addresses()]).toEqual([[], []])
  await started
})
