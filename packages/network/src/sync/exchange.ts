import { InstarError, omitUndefined } from '@instar/formats'
import type { TrustHeads } from '@instar/signer/internal'
import type { SyncCredential, SyncCredentialManager } from './credentials.js'
import { readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import type { AnnouncementService } from '../overlay/announcements.js'
import { syncLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import { filterTrustHeadsForStrangers, isMembersOnlyDocument, isVisibleToStrangers } from '../trust/members-only.js'
import type { TrustService } from '../trust/trust-service.js'
import type { SharedAddressTracker } from './shared-address-tracker.js'
import { toRosterStamp } from './compare-rosters.js'
import { PeerLied, type SyncMessageStream } from './message-stream.js'
import {
  peersPerHelloMax,
  takeFirstPageOfDocuments,
  type PeerSupportDetails,
  type PullDocumentsRequest,
  type RosterCompareRequest,
  type SyncHello,
  type SyncMessage
} from './messages.js'
import type { RosterExchange } from './roster-exchange.js'
import { type AdmissionService } from '../admission/admission-service.js'

export interface SyncExchangeInit {
  readonly overlay: Overlay
  readonly network: string
  readonly trust: TrustService
  readonly announcements: AnnouncementService
  readonly rosters: RosterExchange
  readonly addresses: SharedAddressTracker
  /** The most bytes to receive in one exchange. Default: the value in `syncLimits`. */
  readonly pulledBytesMax?: number
  readonly now?: () => number
  /** Provides the certificates to send to the other peer, and accepts certificates from that peer. */
  readonly certificates?: Pick<AdmissionService, 'listCertificatesToSend' | 'receiveCertificate' | 'confirmAsWitness'>
  /**
   * Decides which peers may receive sensitive data: the command lines of programs, this peer's name, and the output of its failures. If
   * omitted, no peer receives this data.
   */
  readonly credentials?: SyncCredentialManager
  /** Returns this peer's name and the output of its failures. They are sent only to authors and support members. */
  details?(): PeerSupportDetails
  onClock?(peer: string, theirMs: number): void
  /** Runs if the other peer seems to have trust documents that this peer lacks. */
  onAhead(peer: string): void
  /** Runs if the other peer has stopped treating this peer as a stranger. */
  onAccepted(peer: string): void
}

export interface SyncPullResult {
  readonly heads: TrustHeads
  /**
   * How the exchange ended. `more`: another exchange must do the rest. `nothing`: the other peer claimed to have new documents, but sent
   * none. `withheld`: the network is private, and the other peer treats this peer as a stranger.
   */
  readonly outcome: 'all' | 'more' | 'nothing' | 'withheld'
  /**
   * True if the other peer is listed in this peer's ticket, but may not have joined the network yet. Such a newcomer knows few other peers,
   * or none.
   */
  readonly isNewcomer: boolean
}

/**
 * Selects the announcements that a sync exchange fetches. `reports`: only those that report failures. `page`: one page of those that differ
 * between the two rosters. `nextPage`: like `page`, but the rosters are already known to differ, so neither side hashes its whole roster.
 */
export type AnnouncementFetchScope = 'reports' | 'page' | 'nextPage'

/** Runs the initiating side of a sync exchange: sends the hello, then requests documents until none are missing. */
export async function initiateSyncExchange(
  init: SyncExchangeInit,
  frames: SyncMessageStream,
  peer: string,
  scope: AnnouncementFetchScope = 'page'
): Promise<SyncPullResult> {
  const { announcements, overlay, rosters } = init
  const wasUnknown = !overlay.privacy.maySeeMembers(peer)
  const heard = announcements.findAnnouncement(peer)
  // If two processes are running with the other peer's id, include the newest announcement from that id. The process that did not sign it
  // then discovers its duplicate (§13).
  const ofCopy = heard?.statement.run?.other === undefined ? undefined : heard.envelope
  await frames.send(
    buildHello(init, peer, {
      digest: scope === 'nextPage' ? [] : rosters.digests().whole(),
      known: heard === undefined ? [] : [toRosterStamp(heard)],
      announcements: [announcements.ownEnvelope(), ofCopy].filter(each => each !== undefined)
    })
  )
  const hello = expectType(await frames.receive(), 'hello')
  processHello(init, hello, peer)
  init.credentials?.recordResponse(peer, hello.isWithheld === true)
  const pulled = await pullDocuments(init, frames, hello, peer, () => init.credentials?.selectOwnCredential(peer) ?? {})
  if (wasUnknown) learnAddresses(init, hello, peer)
  // Process announcements last. The new trust documents are needed to check whether the senders are admitted.
  await ingestHelloPayload(init, hello, peer)
  // Request another exchange. This peer sent its hello before the other peer had proved its membership, so the hello left out this peer's
  // announcement.
  if (wasUnknown && overlay.privacy.isPrivate() && overlay.privacy.maySeeMembers(peer))
    return { ...pulled, outcome: 'more', isNewcomer: false }
  if (hello.isWithheld === true && pulled.outcome === 'all')
    return { ...pulled, outcome: 'withheld', isNewcomer: false }
  // Find out whether the other peer had joined the network when it sent its hello. A peer that has joined puts its own announcement first
  // in the hello. An announcement that was stored during this exchange is no proof by itself, because gossip may have delivered it after
  // the hello.
  const [first, own] = [hello.announcements[0], announcements.findAnnouncement(peer)?.envelope]
  const hasJoined =
    heard !== undefined || (first !== undefined && own !== undefined && Buffer.compare(first, own) === 0)
  if (announcements.trustsReportsFrom(peer) && overlay.privacy.maySeeMembers(peer)) {
    const ask = async (request: RosterCompareRequest) => {
      await frames.send(request)
      return expectType(await frames.receive(), 'differences')
    }
    if (scope !== 'reports') await rosters.pullPage(peer, hello.digest, ask)
    else if (hello.digest.length > 0) await rosters.pullReports(peer, ask)
  }
  return { ...pulled, isNewcomer: announcements.namedPeers.has(peer) && !hasJoined }
}

/**
 * Runs the initiating side of an exchange that needs no roster. It fetches the missing trust documents from a member, and ignores everything
 * else in that member's hello. Returns whether this peer now has all documents of that member.
 */
export async function exchangeDocumentsOnly(
  init: Pick<SyncExchangeInit, 'trust' | 'network'>,
  frames: SyncMessageStream,
  peer: string,
  credential: SyncCredential
): Promise<boolean> {
  const { trust, network } = init
  const { version, chainId } = trust.newest()
  await frames.send({
    type: 'hello',
    network,
    clockMs: Date.now(),
    credential,
    version,
    chainId,
    heads: trust.heads(),
    certificates: [],
    peers: [],
    digest: [],
    known: [],
    announcements: []
  })
  const hello = expectType(await frames.receive(), 'hello')
  if (hello.network !== network || hello.isWithheld === true) return false
  return (await pullDocuments(init, frames, hello, peer, () => credential)).outcome === 'all'
}

async function pullDocuments(
  init: Pick<SyncExchangeInit, 'trust' | 'pulledBytesMax'>,
  frames: SyncMessageStream,
  hello: SyncHello,
  peer: string,
  selectCredential: () => SyncCredential
): Promise<Omit<SyncPullResult, 'isNewcomer'>> {
  const { trust, pulledBytesMax = syncLimits.pulledBytesMax } = init
  let taken = false
  for (let pages = 0; trust.isBehind(hello.heads); pages++) {
    // Always request at least one page of documents, so that each exchange makes progress.
    if (pages >= syncLimits.pagesMax || (pages > 0 && frames.receivedBytes >= pulledBytesMax))
      return { heads: hello.heads, outcome: 'more' }
    const heads = trust.heads()
    await frames.send({ type: 'pull', heads, credential: selectCredential() })
    const { documents } = expectType(await frames.receive(), 'documents')
    let hasNewDocument = false
    for (const document of documents) {
      // Verify these documents like those that arrive by gossip.
      const verdict = await trust.submit(document, peer)
      if (verdict.verdict === 'reject') throw new PeerLied(`${verdict.code}: ${verdict.detail}`)
      hasNewDocument ||= verdict.verdict === 'accept'
    }
    taken ||= hasNewDocument
    // Stop if a page contained no new, usable document, because other neighbours may supply the rest. But continue if this peer's documents
    // have changed since the request. The page may then be a duplicate only because another neighbour delivered it first, which must not
    // end this exchange.
    if (!hasNewDocument && JSON.stringify(trust.heads()) === JSON.stringify(heads)) break
  }
  return { heads: hello.heads, outcome: taken || !trust.isBehind(hello.heads) ? 'all' : 'nothing' }
}

/** Requests the other peer's name and the output of its failures. */
export async function requestPeerDetails(
  init: SyncExchangeInit,
  frames: SyncMessageStream,
  peer: string
): Promise<PeerSupportDetails> {
  await frames.send({ type: 'askOutput', credential: init.credentials?.selectOwnCredential(peer) ?? {} })
  return expectType(await frames.receive(), 'output')
}

/** Runs the responding side of a sync exchange, until the initiator ends the exchange. */
export async function serveSyncExchange(
  init: SyncExchangeInit,
  frames: SyncMessageStream,
  peer: string
): Promise<void> {
  let hasJoined = false
  for (let messages = 0; messages <= syncLimits.pagesMax; messages++) {
    const message = await frames.receive()
    if (message === undefined) return
    if (message.type === 'documents' || message.type === 'output' || message.type === 'differences')
      throw new PeerLied(`it sent ${message.type} without a request`)
    // Comparing rosters is expensive, so allow only one comparison per exchange: return after sending the response.
    if (message.type === 'compare') {
      if (init.overlay.privacy.maySeeMembers(peer)) return frames.send(init.rosters.respond(peer, message, hasJoined))
      return frames.send({ type: 'differences', announcements: [], silences: [], disputed: [] })
    }
    if (message.type === 'askOutput') {
      const mayRead = init.credentials?.allowsReadingDetails(peer, message.credential) === true
      return frames.send({ type: 'output', ...(mayRead && init.details?.()) })
    }
    if (message.type === 'pull') {
      await frames.send({
        type: 'documents',
        documents: takeFirstPageOfDocuments(selectDocumentsToSend(init, message, peer))
      })
      continue
    }
    // Allow only one hello message per exchange. A hello is expensive to process, and repeated ones would bypass the rate limit, which
    // counts only exchanges.
    if (messages > 0) throw new PeerLied('it sent a hello in the middle of an exchange')
    processHello(init, message, peer)
    hasJoined = message.announcements.length > 0
    const response = buildHelloResponse(init, message, peer)
    await ingestHelloPayload(init, message, peer)
    // A peer that has joined with an invitation has a provisional certificate, which a witness must confirm. The peer sends that
    // certificate last in its hello. Confirm it if this peer is its witness.
    const last = message.certificates.at(-1)
    const confirmed = last && (await init.certificates?.confirmAsWitness(last))
    await frames.send(
      confirmed === undefined ? response : { ...response, certificates: [...response.certificates, confirmed] }
    )
    const hasAccepted = message.isWithheld !== true && init.credentials?.isRefusedBy(peer) === true
    if (hasAccepted) init.onAccepted(peer)
    else if (init.trust.isBehind(message.heads)) init.onAhead(peer)
  }
}

function selectDocumentsToSend(
  { trust, overlay, credentials }: SyncExchangeInit,
  { heads, credential = {} }: PullDocumentsRequest,
  peer: string
) {
  const missing = trust.documentsMissingFrom(heads)
  // Only the credential in a hello counts here. A peer that sends none there might pass everything on to strangers.
  if (!overlay.privacy.maySeeMembers(peer)) {
    const isLapsed = credentials?.isLapsed(peer) === true
    return missing.filter(each => isVisibleToStrangers(trust.state(), each, isLapsed))
  }
  if (overlay.privacy.isPrivate() || credentials?.isValid(peer, credential) === true) return missing
  return missing.filter(each => !isMembersOnlyDocument(each))
}

function buildHelloResponse(init: SyncExchangeInit, hello: SyncHello, peer: string): SyncHello {
  const { announcements } = init
  const digests = init.rosters.digests()
  const own = announcements.ownEnvelope()
  const stated = own && readStoredAnnouncement(own)
  const hasOwn = hello.known.some(([, epoch, seq]) => epoch === stated?.epoch && seq === stated.seq)
  // Send the other peer the newest announcement that this peer has from it. A peer that was restored from a backup or copied needs this
  // announcement to choose the number of its next one.
  const theirs = announcements.findAnnouncement(peer)?.envelope
  const hasTheirs = theirs !== undefined && hello.announcements.some(each => Buffer.compare(each, theirs) === 0)
  return buildHello(init, peer, {
    digest: hello.digest.length > 0 && hello.digest[0] === digests.whole()[0] ? [] : digests.byBucket(),
    known: [],
    announcements: [hasOwn ? undefined : own, hasTheirs ? undefined : theirs].filter(each => each !== undefined)
  })
}

function buildHello(
  init: SyncExchangeInit,
  peer: string,
  roster: Pick<SyncHello, 'digest' | 'known' | 'announcements'>
): SyncHello {
  const { trust, overlay, network, credentials } = init
  const forAll = {
    type: 'hello' as const,
    network,
    clockMs: Math.max(0, Math.round((init.now ?? Date.now)())),
    certificates: init.certificates?.listCertificatesToSend(peer) ?? [],
    ...omitUndefined({
      credential: credentials?.isOpenNetwork() === false ? credentials.selectOwnCredential(peer) : undefined
    })
  }
  if (!overlay.privacy.maySeeMembers(peer))
    return {
      ...forAll,
      version: 0,
      chainId: network,
      heads: filterTrustHeadsForStrangers(trust.heads(), credentials?.isLapsed(peer) === true),
      peers: [],
      digest: [],
      known: [],
      announcements: [],
      ...(overlay.privacy.isPrivate() && { isWithheld: true })
    }
  const { version, chainId } = trust.newest()
  return {
    ...forAll,
    version,
    chainId,
    heads: trust.heads() satisfies TrustHeads,
    peers: [overlay.self(), ...init.addresses.takeUnshared(peer, overlay.knownPeers(Infinity), peersPerHelloMax - 1)],
    ...roster
  }
}

function processHello(init: SyncExchangeInit, hello: SyncHello, peer: string): void {
  if (hello.network !== init.network) throw new PeerLied('it is of another network')
  init.onClock?.(peer, hello.clockMs)
  init.credentials?.recordCredential(peer, hello.credential)
  learnAddresses(init, hello, peer)
}

function learnAddresses(init: SyncExchangeInit, hello: SyncHello, peer: string): void {
  // An empty peer list means that the sender treats this peer as a stranger. The sender has then ignored the addresses that this peer sent.
  // Clear the record of them, so that they are sent again later.
  if (hello.peers.length === 0) init.addresses.forget(peer)
  if (!acceptsPeerInfoFrom(init, peer)) return
  init.overlay.addKnownPeers(hello.peers, peer)
  init.addresses.markShared(peer, hello.peers)
}

/**
 * Whether this peer accepts addresses and announcements from the sender. In a private network, a peer accepts none from strangers.
 * Otherwise a stranger could name any peers, and members would reveal themselves to those peers.
 */
function acceptsPeerInfoFrom({ overlay, announcements }: SyncExchangeInit, peer: string): boolean {
  return overlay.privacy.maySeeMembers(peer) || announcements.namedPeers.has(peer)
}

async function ingestHelloPayload(init: SyncExchangeInit, hello: SyncHello, peer: string): Promise<void> {
  if (acceptsPeerInfoFrom(init, peer)) await init.rosters.ingestAnnouncements(peer, hello.announcements)
  // Ignore the result. This peer may not know the certificate's signing keys yet, so a failed check does not prove that the sender
  // misbehaved.
  for (const certificate of hello.certificates) await init.certificates?.receiveCertificate(certificate)
}

function expectType<T extends SyncMessage['type']>(
  message: SyncMessage | undefined,
  type: T
): Extract<SyncMessage, { type: T }> {
  // A closed stream is no reason for a ban, because a peer that is shutting down also closes its streams.
  if (message === undefined) throw new InstarError('Unreachable', `The exchange ended before the peer sent ${type}.`)
  if (message.type !== type) throw new PeerLied(`it sent ${message.type} instead of ${type}`)
  return message as Extract<SyncMessage, { type: T }>
}
