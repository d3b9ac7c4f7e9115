import { InstarError, type Admission, type Verdict } from '@instar/core'
import type { Heads } from '@instar/signer'
import type { Announcements } from '../overlay/announcements.js'
import { syncLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import { isForMembersOnly } from '../trust/members-only.js'
import type { TrustService } from '../trust/trust-service.js'
import { PeerLied, type Frames } from './frames.js'
import {
  addressesMax,
  firstPage,
  knownStampsMax,
  pageBytesMax,
  type Credential,
  type Hello,
  type SharedOutput,
  type Stamp,
  type SyncMessage
} from './messages.js'

export interface ExchangeInit {
  readonly overlay: Overlay
  readonly network: string
  readonly trust: TrustService
  readonly announcements: Announcements
  /** The most bytes to receive in one exchange. Default: the value in `syncLimits`. */
  readonly pulledBytesMax?: number
  readonly now?: () => number
  /** Provides the certificates to send to the other peer, and accepts certificates from that peer. */
  readonly certificates?: {
    waitingFor(peer: string): readonly Uint8Array[]
    offer(bytes: Uint8Array): Promise<Verdict<unknown>>
    confirm(bytes: Uint8Array): Promise<Uint8Array | undefined>
  }
  /** Decides who gets command lines and output. Without it, every other peer counts as a stranger. */
  readonly members?: {
    ownCredential(): Credential
    accepts(peer: string, credential: Credential): boolean
  }
  /** Returns the output of this peer's failures, if the operator shares it with members. */
  sharedOutput?(): SharedOutput | undefined
  onClock?(peer: string, theirMs: number): void
  /** Runs if the other peer seems to have documents that are missing here. */
  onAhead(peer: string): void
}

export interface Pulled {
  readonly heads: Heads
  /**
   * How the exchange ended. `more`: another exchange must fetch the remaining documents. `nothing`: the other peer claimed to have new
   * documents, but sent none.
   */
  readonly outcome: 'all' | 'more' | 'nothing'
  /** True if the other peer is named in this peer's ticket, and may not have joined yet. It then knows few other peers, or none. */
  readonly isNewcomer: boolean
}

/** Runs the initiating side of a sync exchange: sends the hello, then requests documents until none are missing. */
export async function pull(init: ExchangeInit, frames: Frames, peer: string): Promise<Pulled> {
  const { announcements } = init
  const wasKnown = announcements.heardOf(peer) !== undefined
  await frames.send(helloOf(init, peer, { known: stampsOf(init), passedOn: announcedByCopy(init, peer) }))
  const hello = expectType(await frames.receive(), 'hello')
  greet(init, hello, peer)
  const pulled = await pullDocuments(init, frames, hello, peer)
  // Process announcements last. The new trust documents are needed to check whether the senders are admitted.
  await hear(init, hello, peer)
  // A peer that has joined puts its own announcement first in its hello. The stored announcement alone proves nothing, because gossip may
  // have brought it after the hello.
  const [first, own] = [hello.announcements[0], announcements.heardOf(peer)?.envelope]
  const hasJoined = wasKnown || (first !== undefined && own !== undefined && Buffer.compare(first, own) === 0)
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
    await frames.send({ type: 'pull', heads, credential: init.members?.ownCredential() ?? {} })
    const { documents } = expectType(await frames.receive(), 'documents')
    let news = false
    for (const document of documents) {
      // Verify these documents like those that arrive by gossip.
      const verdict = await trust.submit(document, peer)
      if (verdict.verdict === 'reject') throw new PeerLied(`${verdict.code}: ${verdict.detail}`)
      news ||= verdict.verdict === 'accept'
    }
    taken ||= news
    // Stop if a page contained no new, usable document. Other neighbours may supply the rest. But continue if one of them has just
    // delivered the same page, because it could otherwise cut this exchange short.
    if (!news && JSON.stringify(trust.heads()) === JSON.stringify(heads)) break
  }
  return { heads: hello.heads, outcome: taken || !trust.isBehind(hello.heads) ? 'all' : 'nothing' }
}

/** Asks the other peer for the output of its failures. Returns undefined if that peer does not share it with this one. */
export async function askOutput(init: ExchangeInit, frames: Frames): Promise<SharedOutput | undefined> {
  await frames.send({ type: 'askOutput', credential: init.members?.ownCredential() ?? {} })
  return expectType(await frames.receive(), 'output').shared
}

/** Runs the responding side of a sync exchange, until the initiator ends the exchange. */
export async function serve(init: ExchangeInit, frames: Frames, peer: string): Promise<void> {
  for (let messages = 0; messages <= syncLimits.pagesMax; messages++) {
    const message = await frames.receive()
    if (message === undefined) return
    if (message.type === 'documents') throw new PeerLied('it sent documents that were not requested')
    if (message.type === 'output') throw new PeerLied('it sent output that was not requested')
    if (message.type !== 'hello') {
      const isMember = init.members?.accepts(peer, message.credential ?? {}) === true
      if (message.type === 'askOutput')
        return frames.send({ type: 'output', shared: isMember ? init.sharedOutput?.() : undefined })
      const documents = init.trust
        .documentsMissingFrom(message.heads)
        .filter(each => isMember || !isForMembersOnly(each))
      await frames.send({ type: 'documents', documents: firstPage(documents) })
      continue
    }
    // A hello costs much work, and only whole exchanges are rate-limited.
    if (messages > 0) throw new PeerLied('it sent a hello in the middle of an exchange')
    const answer = helloOf(init, peer, { known: [], passedOn: unknownTo(init, message, peer) })
    greet(init, message, peer)
    await hear(init, message, peer)
    // A peer sends its own provisional certificate last.
    const last = message.certificates.at(-1)
    const confirmed = last && (await init.certificates?.confirm(last))
    await frames.send(
      confirmed === undefined ? answer : { ...answer, certificates: [...answer.certificates, confirmed] }
    )
    if (init.trust.isBehind(message.heads)) init.onAhead(peer)
  }
}

type PassedOn = ReturnType<Announcements['passedOn']>

function helloOf(
  init: ExchangeInit,
  peer: string,
  { known, passedOn }: { readonly known: readonly Stamp[]; readonly passedOn: PassedOn }
): Hello {
  const { trust, overlay, announcements, network } = init
  const { version, chainId } = trust.newest()
  const own = announcements.own()
  const nowMs = (init.now ?? Date.now)()
  const ages = passedOn.map(({ receivedAtMs }) => Math.max(0, Math.floor((nowMs - receivedAtMs) / 1000)))
  const envelopes = passedOn.map(({ envelope }) => envelope)
  return {
    type: 'hello',
    network,
    version,
    chainId,
    clockMs: Math.max(0, Math.round(nowMs)),
    heads: trust.heads() satisfies Heads,
    peers: [overlay.self(), ...overlay.knownPeers(addressesMax - 1)],
    known,
    announcements: own === undefined ? envelopes : [own, ...envelopes],
    ages: own === undefined ? ages : [0, ...ages],
    certificates: init.certificates?.waitingFor(peer) ?? []
  }
}

function greet(init: ExchangeInit, hello: Hello, peer: string): void {
  if (hello.network !== init.network) throw new PeerLied('it is of another network')
  init.onClock?.(peer, hello.clockMs)
  init.overlay.learn(hello.peers, peer)
}

async function hear(init: ExchangeInit, hello: Hello, peer: string): Promise<void> {
  for (const [i, envelope] of hello.announcements.entries()) {
    const verdict = await init.announcements.hearFrom(peer, envelope, (hello.ages[i] ?? 0) * 1000)
    if (verdict.verdict === 'reject') throw new PeerLied(`${verdict.code}: ${verdict.detail}`)
  }
  // Ignore the result. This peer may not know the certificate's signing keys yet, so a failed check does not prove that the sender
  // misbehaved.
  for (const certificate of hello.certificates) await init.certificates?.offer(certificate)
}

/**
 * If two copies of `peer` are known to be running, returns the newest announcement with that peer id. Sending it to `peer` lets each copy
 * discover the other (§13).
 */
function announcedByCopy({ announcements }: ExchangeInit, peer: string): PassedOn {
  const heard = announcements.heardOf(peer)
  return heard?.statement.run?.other === undefined ? [] : [heard]
}

/** Lists the announcements that this peer has. Named peers come first, even if unheard, so that strangers cannot crowd them out of the answer. */
function stampsOf({ announcements }: ExchangeInit): readonly Stamp[] {
  const heard = announcements.heard().slice(0, knownStampsMax)
  const peers = new Set([...announcements.namedPeers, ...heard.map(({ statement }) => statement.peer)])
  return [...peers].slice(0, knownStampsMax).map(peer => {
    const { epoch = 0, seq = 0 } = announcements.heardOf(peer)?.statement ?? {}
    return [peer, epoch, seq]
  })
}

/**
 * Returns the announcements that the other peer lacks, up to the message size limit. The other peer's own last announcement
 * is placed before the rest. A peer restored from a backup needs it to number its next announcement correctly. The peers in
 * `known` follow in that order, and then all others, newest first.
 *
 * A newcomer, which has no announcement of its own yet, gets the others in random order. It chooses its version from this sample (§14).
 * The newest announcements would mislead it, because they come mostly from peers that have just upgraded.
 */
function unknownTo({ announcements }: ExchangeInit, hello: Hello, asking: string): PassedOn {
  const { known } = hello
  const own = announcements.heardOf(asking)
  const places = new Map(known.map(([peer], place) => [peer, place]))
  const placeOf = ({ statement }: PassedOn[number]): number => places.get(statement.peer) ?? known.length
  const newestFirst = announcements.passedOn().filter(({ statement }) => statement.peer !== asking)
  const others =
    hello.announcements.length === 0
      ? toSample(newestFirst, ({ statement }) => announcements.isLive(statement.peer))
      : newestFirst
  others.sort((a, b) => placeOf(a) - placeOf(b))
  const stamps = new Map(known.map(([peer, epoch, seq]) => [peer, [epoch, seq] as const]))
  let bytes = 0
  const lacking: Array<PassedOn[number]> = []
  for (const heard of own === undefined ? others : [own, ...others]) {
    const { statement, envelope } = heard
    const [epoch, seq] = stamps.get(statement.peer) ?? [0, 0]
    if (statement.epoch < epoch || (statement.epoch === epoch && statement.seq <= seq)) continue
    bytes += envelope.length
    if (bytes > pageBytesMax || lacking.length >= knownStampsMax) break
    lacking.push(heard)
  }
  return lacking
}

/** A newcomer's sample begins with this many certified peers of each class, so that it cannot miss a small class. */
const sampledOfEachClass = 20

/** Returns the peers in random order, but with some of each class first, and with live peers before silent ones. */
export function toSample<Peer extends { readonly admission: Admission }>(
  peers: readonly Peer[],
  isLive: (peer: Peer) => boolean
): Peer[] {
  const random = [...peers]
  shuffle(random)
  const shuffled = [...random.filter(isLive), ...random.filter(peer => !isLive(peer))]
  const classes = Map.groupBy(shuffled, ({ admission }) =>
    admission.by === 'certificate' ? admission.class : undefined
  )
  // Take one peer of each class in turn, because only a few hundred announcements fit into a message.
  const first = Array.from({ length: sampledOfEachClass }, (_, turn) =>
    [...classes.values()].flatMap(members => members[turn] ?? [])
  ).flat()
  return [...new Set([...first, ...shuffled])]
}

function shuffle(items: unknown[]): void {
  for (let i = items.length - 1; i > 0; i--) {
    const other = Math.floor(Math.random() * (i + 1))
    ;[items[i], items[other]] = [items[other], items[i]]
  }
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
