import { defined, InstarError } from '@instar/core'
import type { Heads } from '@instar/signer'
import type { Credentials } from './credentials.js'
import { readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import type { Announcements } from '../overlay/announcements.js'
import { syncLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import { headsForStrangers, isForMembersOnly, isPublicInPrivate } from '../trust/members-only.js'
import type { TrustService } from '../trust/trust-service.js'
import type { AddressNews } from './address-news.js'
import { stampOf } from './compare-rosters.js'
import { PeerLied, type Frames } from './frames.js'
import {
  addressesMax,
  firstPage,
  type Compare,
  type Details,
  type Hello,
  type Pull,
  type SyncMessage
} from './messages.js'
import type { RosterExchange } from './roster-exchange.js'
import { type AdmissionService } from '../admission/admission-service.js'

export interface ExchangeInit {
  readonly overlay: Overlay
  readonly network: string
  readonly trust: TrustService
  readonly announcements: Announcements
  readonly rosters: RosterExchange
  readonly addresses: AddressNews
  /** The most bytes to receive in one exchange. Default: the value in `syncLimits`. */
  readonly pulledBytesMax?: number
  readonly now?: () => number
  /** Provides the certificates to send to the other peer, and accepts certificates from that peer. */
  readonly certificates?: Pick<AdmissionService, 'waitingFor' | 'offer' | 'confirm'>
  /** Decides which peers may get the command lines of programs, and this peer's name and failure output. Without it, no peer gets them. */
  readonly credentials?: Credentials
  /** Returns this peer's name and failure output, which only support members and authors get. */
  details?(): Details
  onClock?(peer: string, theirMs: number): void
  /** Runs if the other peer seems to have documents that are missing here. */
  onAhead(peer: string): void
  /** Runs if the other peer has stopped treating this peer as a stranger. */
  onAccepted(peer: string): void
}

export interface Pulled {
  readonly heads: Heads
  /**
   * How the exchange ended. `more`: another exchange must do the rest. `nothing`: the other peer claimed to have new documents, but sent
   * none. `withheld`: the network is private, and the other peer treats this peer as a stranger.
   */
  readonly outcome: 'all' | 'more' | 'nothing' | 'withheld'
  /** True if the other peer is named in this peer's ticket, and may not have joined yet. It then knows few other peers, or none. */
  readonly isNewcomer: boolean
}

/**
 * Selects the announcements that a sync exchange fetches: only failure reports (`reports`), or one page of those that differ (`page`). With
 * `nextPage`, the rosters are already known to differ, so neither side hashes its whole roster.
 */
export type Scope = 'reports' | 'page' | 'nextPage'

/** Runs the initiating side of a sync exchange: sends the hello, then requests documents until none are missing. */
export async function pull(init: ExchangeInit, frames: Frames, peer: string, scope: Scope = 'page'): Promise<Pulled> {
  const { announcements, overlay, rosters } = init
  const wasUnknown = !overlay.privacy.mayKnow(peer)
  const heard = announcements.heardOf(peer)
  // If two copies of the other peer are running, send it the newest announcement with its id, so that each copy discovers the other (§13).
  const ofCopy = heard?.statement.run?.other === undefined ? undefined : heard.envelope
  await frames.send(
    helloOf(init, peer, {
      digest: scope === 'nextPage' ? [] : rosters.digests().whole(),
      known: heard === undefined ? [] : [stampOf(heard)],
      announcements: [announcements.own(), ofCopy].filter(each => each !== undefined)
    })
  )
  const hello = expectType(await frames.receive(), 'hello')
  greet(init, hello, peer)
  init.credentials?.noteAnswer(peer, hello.isWithheld === true)
  const pulled = await pullDocuments(init, frames, hello, peer)
  if (wasUnknown) learnAddresses(init, hello, peer)
  // Process announcements last. The new trust documents are needed to check whether the senders are admitted.
  await hear(init, hello, peer)
  // Request another exchange. The other peer has only just proven its membership, so this peer's hello did not include its own announcement.
  if (wasUnknown && overlay.privacy.isPrivate() && overlay.privacy.mayKnow(peer))
    return { ...pulled, outcome: 'more', isNewcomer: false }
  if (hello.isWithheld === true && pulled.outcome === 'all')
    return { ...pulled, outcome: 'withheld', isNewcomer: false }
  // Find out whether the other peer had joined when it sent its hello: it then puts its own announcement first. A stored announcement alone
  // does not prove that, because gossip may have delivered it after the hello.
  const [first, own] = [hello.announcements[0], announcements.heardOf(peer)?.envelope]
  const hasJoined =
    heard !== undefined || (first !== undefined && own !== undefined && Buffer.compare(first, own) === 0)
  if (announcements.believes(peer) && overlay.privacy.mayKnow(peer)) {
    const ask = async (request: Compare) => {
      await frames.send(request)
      return expectType(await frames.receive(), 'differences')
    }
    if (scope !== 'reports') await rosters.pullPage(peer, hello.digest, ask)
    else if (hello.digest.length > 0) await rosters.pullReports(peer, ask)
  }
  return { ...pulled, isNewcomer: announcements.namedPeers.has(peer) && !hasJoined }
}

async function pullDocuments(
  init: ExchangeInit,
  frames: Frames,
  hello: Hello,
  peer: string
): Promise<Omit<Pulled, 'isNewcomer'>> {
  const { trust, pulledBytesMax = syncLimits.pulledBytesMax } = init
  let taken = false
  for (let pages = 0; trust.isBehind(hello.heads); pages++) {
    // Always request at least one page of documents, so that each exchange makes progress.
    if (pages >= syncLimits.pagesMax || (pages > 0 && frames.receivedBytes >= pulledBytesMax))
      return { heads: hello.heads, outcome: 'more' }
    const heads = trust.heads()
    await frames.send({ type: 'pull', heads, credential: init.credentials?.ownFor(peer) ?? {} })
    const { documents } = expectType(await frames.receive(), 'documents')
    let news = false
    for (const document of documents) {
      // Verify these documents like those that arrive by gossip.
      const verdict = await trust.submit(document, peer)
      if (verdict.verdict === 'reject') throw new PeerLied(`${verdict.code}: ${verdict.detail}`)
      news ||= verdict.verdict === 'accept'
    }
    taken ||= news
    // Stop if a page contained no new, usable document. Other neighbours may supply the rest. But continue if this peer's documents changed
    // meanwhile: otherwise a neighbour could cut this exchange short by delivering the same page first.
    if (!news && JSON.stringify(trust.heads()) === JSON.stringify(heads)) break
  }
  return { heads: hello.heads, outcome: taken || !trust.isBehind(hello.heads) ? 'all' : 'nothing' }
}

/** Requests the other peer's name and the output of its failures. */
export async function askDetails(init: ExchangeInit, frames: Frames, peer: string): Promise<Details> {
  await frames.send({ type: 'askOutput', credential: init.credentials?.ownFor(peer) ?? {} })
  return expectType(await frames.receive(), 'output')
}

/** Runs the responding side of a sync exchange, until the initiator ends the exchange. */
export async function serve(init: ExchangeInit, frames: Frames, peer: string): Promise<void> {
  let hasJoined = false
  for (let messages = 0; messages <= syncLimits.pagesMax; messages++) {
    const message = await frames.receive()
    if (message === undefined) return
    if (message.type === 'documents' || message.type === 'output' || message.type === 'differences')
      throw new PeerLied(`it sent ${message.type} without a request`)
    // Comparing rosters is expensive, so allow it only once: the response ends the exchange.
    if (message.type === 'compare') {
      if (init.overlay.privacy.mayKnow(peer)) return frames.send(init.rosters.respond(peer, message, hasJoined))
      return frames.send({ type: 'differences', announcements: [], silences: [], disputed: [] })
    }
    if (message.type === 'askOutput') {
      const mayRead = init.credentials?.acceptsForDetails(peer, message.credential) === true
      return frames.send({ type: 'output', ...(mayRead && init.details?.()) })
    }
    if (message.type === 'pull') {
      await frames.send({ type: 'documents', documents: firstPage(documentsFor(init, message, peer)) })
      continue
    }
    // Allow only one hello. It is expensive to process, and the rate limit counts exchanges, not messages.
    if (messages > 0) throw new PeerLied('it sent a hello in the middle of an exchange')
    greet(init, message, peer)
    hasJoined = message.announcements.length > 0
    const answer = answerTo(init, message, peer)
    await hear(init, message, peer)
    // Try to confirm the last certificate in the hello, which is where a peer puts its own provisional certificate.
    const last = message.certificates.at(-1)
    const confirmed = last && (await init.certificates?.confirm(last))
    await frames.send(
      confirmed === undefined ? answer : { ...answer, certificates: [...answer.certificates, confirmed] }
    )
    const hasAccepted = message.isWithheld !== true && init.credentials?.isRefusedBy(peer) === true
    if (hasAccepted) init.onAccepted(peer)
    else if (init.trust.isBehind(message.heads)) init.onAhead(peer)
  }
}

function documentsFor({ trust, overlay, credentials }: ExchangeInit, { heads, credential = {} }: Pull, peer: string) {
  const missing = trust.documentsMissingFrom(heads)
  // Only the credential in a hello counts here. A peer that sends none there might pass everything on to strangers.
  if (!overlay.privacy.mayKnow(peer)) {
    const isLapsed = credentials?.isLapsed(peer) === true
    return missing.filter(each => isPublicInPrivate(trust.state(), each, isLapsed))
  }
  if (overlay.privacy.isPrivate() || credentials?.accepts(peer, credential) === true) return missing
  return missing.filter(each => !isForMembersOnly(each))
}

function answerTo(init: ExchangeInit, hello: Hello, peer: string): Hello {
  const { announcements } = init
  const digests = init.rosters.digests()
  const own = announcements.own()
  const stated = own && readStoredAnnouncement(own)
  const hasOwn = hello.known.some(([, epoch, seq]) => epoch === stated?.epoch && seq === stated.seq)
  // Send the other peer the last announcement with its own id. If it was restored from a backup or copied, it needs that to number its next
  // announcement.
  const theirs = announcements.heardOf(peer)?.envelope
  const hasTheirs = theirs !== undefined && hello.announcements.some(each => Buffer.compare(each, theirs) === 0)
  return helloOf(init, peer, {
    digest: hello.digest.length > 0 && hello.digest[0] === digests.whole()[0] ? [] : digests.byBucket(),
    known: [],
    announcements: [hasOwn ? undefined : own, hasTheirs ? undefined : theirs].filter(each => each !== undefined)
  })
}

function helloOf(init: ExchangeInit, peer: string, roster: Pick<Hello, 'digest' | 'known' | 'announcements'>): Hello {
  const { trust, overlay, network, credentials } = init
  const forAll = {
    type: 'hello' as const,
    network,
    clockMs: Math.max(0, Math.round((init.now ?? Date.now)())),
    certificates: init.certificates?.waitingFor(peer) ?? [],
    ...defined({ credential: credentials?.isOpen() === false ? credentials.ownFor(peer) : undefined })
  }
  if (!overlay.privacy.mayKnow(peer))
    return {
      ...forAll,
      version: 0,
      chainId: network,
      heads: headsForStrangers(trust.heads(), credentials?.isLapsed(peer) === true),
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
    heads: trust.heads() satisfies Heads,
    peers: [overlay.self(), ...init.addresses.take(peer, overlay.knownPeers(Infinity), addressesMax - 1)],
    ...roster
  }
}

function greet(init: ExchangeInit, hello: Hello, peer: string): void {
  if (hello.network !== init.network) throw new PeerLied('it is of another network')
  init.onClock?.(peer, hello.clockMs)
  init.credentials?.note(peer, hello.credential)
  learnAddresses(init, hello, peer)
}

function learnAddresses(init: ExchangeInit, hello: Hello, peer: string): void {
  // An empty peer list means that the sender treats this peer as a stranger. It has then ignored the addresses sent to it, so they must be
  // sent again later.
  if (hello.peers.length === 0) init.addresses.forget(peer)
  if (!isHeard(init, peer)) return
  init.overlay.learn(hello.peers, peer)
  init.addresses.note(peer, hello.peers)
}

/**
 * Whether this peer accepts addresses and announcements from the sender. A private network accepts none from strangers, because members
 * would then reveal themselves to the peers that a stranger names.
 */
function isHeard({ overlay, announcements }: ExchangeInit, peer: string): boolean {
  return overlay.privacy.mayKnow(peer) || announcements.namedPeers.has(peer)
}

async function hear(init: ExchangeInit, hello: Hello, peer: string): Promise<void> {
  if (isHeard(init, peer)) await init.rosters.hear(peer, hello.announcements)
  // Ignore the result. This peer may not know the certificate's signing keys yet, so a failed check does not prove that the sender
  // misbehaved.
  for (const certificate of hello.certificates) await init.certificates?.offer(certificate)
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
