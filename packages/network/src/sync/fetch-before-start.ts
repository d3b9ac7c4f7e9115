// A large roster takes seconds to load, and the overlay must not start before that. The peer already serves calls meanwhile, so it needs
// the newest revocations. It fetches them through a temporary libp2p node that does not listen. Other peers take that node for a client.

import { messageOf, unlessAborted } from '@instar/formats'
import { Connector, createConnectionModules } from '@instar/rpc'
import type { PrivateKey } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import type { Logger } from 'pino'
import { isAdmissionValid } from '../admission/admission-checker.js'
import type { AdmissionService } from '../admission/admission-service.js'
import { peerIdOfAddress } from '../overlay/address-book.js'
import { readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import { stopLibp2pNode } from '../overlay/libp2p-node.js'
import { syncLimits } from '../overlay/limits.js'
import type { KnownPeerAddresses, PeerDatabase } from '../store/store.js'
import type { TrustService } from '../trust/trust-service.js'
import { exchangeDocumentsOnly } from './exchange.js'
import { SyncMessageStream } from './message-stream.js'
import { syncProtocol } from './messages.js'

export interface FetchBeforeStartInit {
  readonly identity: PrivateKey
  readonly network: string
  readonly bootstrap: readonly string[]
  readonly store: Pick<PeerDatabase, 'readKnownPeers' | 'findAnnouncement'>
  readonly trust: TrustService
  readonly admission: Pick<AdmissionService, 'evaluateAdmission' | 'ownCertificate'>
  readonly log: Logger
  /** Runs as soon as one member has no further documents for this peer. */
  readonly onFetched: () => void
}

/** The number of recently seen members that are asked in parallel, in addition to the bootstrap peers. */
const membersAskedMax = 8

/** Fetches the missing trust documents without the overlay and the roster. Gives up when no member responds, or when `signal` aborts. */
export async function fetchDocumentsBeforeStart(init: FetchBeforeStartInit, signal: AbortSignal): Promise<void> {
  const { identity, admission, log } = init
  const sources = await listSources(init)
  if (sources.length === 0) return
  const node = await createLibp2p({
    privateKey: identity,
    ...createConnectionModules(),
    connectionMonitor: { enabled: false }
  })
  const connector = new Connector(node)
  const fetched = new AbortController()
  const limit = AbortSignal.any([signal, fetched.signal])
  const credential = { certificate: admission.ownCertificate()?.text }
  async function fetchFrom({ peer, addresses }: Source): Promise<void> {
    try {
      const connection = await unlessAborted(connector.connect(peer, addresses), limit)
      const stream = await connection.newStream(syncProtocol, { signal: limit })
      const frames = new SyncMessageStream(stream, syncLimits.messageMs, limit)
      if (!(await exchangeDocumentsOnly(init, frames, peer, credential))) return
      fetched.abort()
      init.onFetched()
    } catch (thrown) {
      // Another member may respond. Otherwise the first regular sync fetches the documents.
      log.debug({ peer, cause: messageOf(thrown) }, 'an exchange failed')
    }
  }
  await Promise.all(sources.map(fetchFrom))
  await stopLibp2pNode(node, log)
}

type Source = Pick<KnownPeerAddresses, 'peer' | 'addresses'>

/** Lists only members and bootstrap peers. A stranger could claim that nothing is new, and must not see this peer's certificate. */
async function listSources({ store, admission, bootstrap }: FetchBeforeStartInit): Promise<Source[]> {
  const members: Source[] = []
  for (const known of (await store.readKnownPeers()).toSorted((a, b) => b.lastSeenMs - a.lastSeenMs)) {
    const stored = await store.findAnnouncement(known.peer)
    const statement = stored && readStoredAnnouncement(stored.envelope)
    if (statement && isAdmissionValid(admission.evaluateAdmission(statement), Date.now())) members.push(known)
    if (members.length === membersAskedMax) break
  }
  const named = bootstrap.map(address => ({ peer: peerIdOfAddress(address) ?? '', addresses: [address] }))
  return [...Map.groupBy([...members, ...named], each => each.peer)].map(([peer, entries]) => ({
    peer,
    addresses: entries.flatMap(each => each.addresses)
  }))
}
