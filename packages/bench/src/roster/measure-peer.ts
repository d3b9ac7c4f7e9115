import { chainIdPrefixLength, invariant, parseTicket } from '@instar/core'
import { createLocalNetwork, runInstar, type LocalPeer } from '@instar/local-network'
import { readStoredAnnouncement, sealAnnouncement } from '@instar/node'
import { acceptInvitation } from '@instar/signer'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { fixture } from '../fixture.js'
import { cpuTimeMs } from '../processes/usage.js'
import { announcementOf } from './crowd.js'

/** The number of announcements in one request to the control API. */
const batchLength = 100

/**
 * Returns the processor time per announcement, in microseconds, of a real peer that is waiting to upgrade. The time covers receiving the
 * announcement over the control API, verifying it, processing it and storing it.
 */
export async function measurePeer(size: number, count: number, signal: AbortSignal): Promise<number> {
  const local = await createLocalNetwork({ classes: [fixture('store')] })
  try {
    const [peer] = (await local.startPeers(['measured'])) as [LocalPeer]
    await local.upgrade(peer, { modules: [fixture('store-as-it-is')], probation: '0s', schedule: 'manual' })
    await peer.until('waits with version 2', ({ versions }) => versions.some(({ phase }) => phase === 'waiting'))
    const { network, class: className, running } = await peer.status()
    const ticket = await runInstar(['ticket', '--data', peer.dataDirectory, '--keys', local.keysDirectory])
    const members = await admit(ticket.out.trim(), size, signal)
    const [own] = await peer.control.announcements()
    const announced = own === undefined ? undefined : readStoredAnnouncement(own.envelope)?.versions[0]
    invariant(announced !== undefined, 'the peer has announced version 2')
    const from = { version: 1, chainId: running.chainId.slice(0, chainIdPrefixLength) }
    const to = { version: 2, chainId: announced.chainId }
    const crowd = { network, className, from, to, peers: members.map(({ id }) => id) }
    let index = 0
    const next = async () => {
      const { key, certificate } = members[index % size] as Member
      return { envelope: await sealAnnouncement({ ...announcementOf(crowd, index++), certificate }, key), ageMs: 0 }
    }
    const announce = async (total: number): Promise<void> => {
      for (let left = total; left > 0; left -= batchLength) {
        signal.throwIfAborted()
        const batch = await Promise.all(Array.from({ length: Math.min(left, batchLength) }, next))
        const refused = (await peer.control.hear(batch)).find(({ verdict }) => verdict !== 'accept')
        invariant(refused === undefined, `the peer refused an announcement: ${JSON.stringify(refused)}`)
      }
    }
    const usedMs = (): number => cpuTimeMs(peer.pid ?? 0) ?? NaN
    await announce(size + count)
    const beforeMs = usedMs()
    await announce(count)
    return (1000 * (usedMs() - beforeMs)) / count
  } finally {
    await local.stop()
  }
}

interface Member {
  readonly id: string
  readonly key: PrivateKey
  readonly certificate: string
}

async function admit(ticket: string, size: number, signal: AbortSignal): Promise<Member[]> {
  const { network, invitation } = parseTicket(ticket)
  invariant(invitation !== undefined, 'a ticket that is made with keys has an invitation')
  const bearer = { document: Buffer.from(invitation.document, 'base64'), secret: invitation.secret }
  const members: Member[] = []
  while (members.length < size) {
    signal.throwIfAborted()
    const key = await generateKeyPair('Ed25519')
    const id = peerIdFromPrivateKey(key).toString()
    const certificate = await acceptInvitation(bearer, { network, peer: id, nowMs: Date.now() })
    members.push({ id, key, certificate: Buffer.from(certificate).toString('base64') })
  }
  return members
}
