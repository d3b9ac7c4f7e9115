import { admittedPeersMax, isLive, type Roster } from '@instar/core'
import { messageOf, setAndEvictOldest, TokenBucket } from '@instar/formats'
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { Logger } from 'pino'
import type { AdmissionService } from '../admission/admission-service.js'
import { peerIdOfAddress } from '../overlay/address-book.js'
import type { AnnouncementService } from '../overlay/announcements.js'
import { lookupLimits } from '../overlay/limits.js'
import type { Overlay } from '../overlay/overlay.js'
import { AddressLookup, type LookupRequest } from './address-lookup.js'
import {
  decodeLookupRequest,
  decodeLookupResponse,
  encodeLookupRequest,
  encodeLookupResponse,
  lookupProtocol
} from './lookup-messages.js'

export interface LookupServiceInit {
  readonly overlay: Overlay
  readonly roster: () => Pick<Roster, 'get' | 'size'>
  readonly announcements: Pick<AnnouncementService, 'isAdmitted' | 'isLive' | 'onReceived'>
  readonly certificates: Pick<AdmissionService, 'listCertificatesToSend'>
  readonly log: Logger
}

const frameLimits = { maxDataLength: lookupLimits.messageBytesMax, maxBufferSize: 2 * lookupLimits.messageBytesMax }

/** Connects {@link AddressLookup} to the overlay, and decides who may take part in a lookup. */
export class LookupService {
  readonly #init: LookupServiceInit
  readonly #lookup: AddressLookup
  readonly #trails = new Map<string, string>()
  readonly #clientLimiter = new TokenBucket(
    lookupLimits.forClientsPerSecond,
    lookupLimits.forClientsAtOnce,
    performance.now()
  )

  constructor(init: LookupServiceInit) {
    const { overlay, announcements, roster } = init
    this.#init = init
    this.#lookup = new AddressLookup({
      // A request reveals a member's id, so none is sent to strangers, or to revoked or lapsed members.
      neighbours: () => overlay.listNeighboursSupporting(lookupProtocol).filter(peer => announcements.isAdmitted(peer)),
      trailTo: peer => this.#trails.get(peer),
      addressesOf: peer => overlay.addressesOf(peer),
      memberCount: () => roster().size,
      send: (neighbour, request) => this.#send(neighbour, request),
      dial: (peer, addresses) => overlay.dialler.tryAddresses(peer, addresses),
      monoMs: () => performance.now(),
      random: Math.random
    })
  }

  /** Registers the lookup protocol. Call it before the overlay starts. */
  async start(): Promise<void> {
    const { overlay, announcements, roster } = this.#init
    // Reuse the roster's string for each peer id, so that `#trails` does not hold a second copy of each id in memory.
    const toShared = (peer: string): string => roster().get(peer)?.announcement.peer ?? peer
    announcements.onReceived(({ peer }, from, admission) => {
      if (admission.by === 'nothing') return
      // Update an existing entry in place. Moving it to the end for each announcement would make the map rebuild its hash table.
      if (this.#trails.has(peer)) this.#trails.set(peer, toShared(from))
      else setAndEvictOldest(this.#trails, toShared(peer), toShared(from), admittedPeersMax)
    })
    overlay.dialler.lookUp = peer => this.#maybeLookUp(peer)
    await overlay.handle(lookupProtocol, (stream, peer) => this.#serve(stream, peer), { maxInboundStreams: 64 })
  }

  /** Returns the addresses of a live member for a client, or an empty list. This peer first connects to the member, which confirms the addresses. */
  async locate(peer: string): Promise<readonly string[]> {
    const { overlay, announcements, log } = this.#init
    if (!announcements.isLive(peer) || !announcements.isAdmitted(peer)) return []
    if (!overlay.neighbours().has(peer) && !this.#clientLimiter.take(1, performance.now())) return []
    try {
      const { direction, remoteAddr } = await overlay.dialler.connect(peer)
      // Add the dialled address, because the member reports its own addresses only some time after the handshake.
      return [...new Set([...(direction === 'outbound' ? [remoteAddr.toString()] : []), ...overlay.addressesOf(peer)])]
    } catch (thrown) {
      log.debug({ peer, cause: messageOf(thrown) }, 'could not locate a member for a client')
      return []
    }
  }

  /**
   * Looks up a live member, and returns whether it is now connected. A peer for which a certificate awaits delivery is looked up too, even
   * if it is missing from the roster. Silent members and all other ids cause no lookup.
   */
  async #maybeLookUp(peer: string): Promise<boolean> {
    const { roster, certificates } = this.#init
    const entry = roster().get(peer)
    const isSought =
      entry?.admission.by === 'certificate' ? isLive(entry) : certificates.listCertificatesToSend(peer).length > 0
    return isSought && this.#lookup.connect(peer, entry?.announcement.epoch ?? 0)
  }

  /** Serves one lookup request. If this throws, the overlay resets the stream. */
  async #serve(stream: Stream, from: string): Promise<void> {
    const { overlay, announcements } = this.#init
    // In a private network, it suffices that the requester has presented a valid credential during a sync. So authors may request lookups
    // too, and so may members whose announcement has not arrived yet.
    const mayAsk =
      overlay.privacy.maySeeMembers(from) && (overlay.privacy.isPrivate() || announcements.isAdmitted(from))
    if (!mayAsk) throw new Error('not a member')
    const signal = AbortSignal.timeout(lookupLimits.requestMs)
    const frames = lpStream(stream, frameLimits)
    const request = decodeLookupRequest((await frames.read({ signal })).subarray())
    if (request.verdict !== 'accept') throw new Error(request.detail)
    await frames.write(encodeLookupResponse(await this.#lookup.handleRequest(from, request.value)), { signal })
    await stream.close({ signal })
  }

  async #send(neighbour: string, request: LookupRequest): Promise<readonly string[]> {
    const signal = AbortSignal.timeout(lookupLimits.requestMs)
    let stream: Stream | undefined
    try {
      stream = await this.#init.overlay.openStream(neighbour, lookupProtocol, { signal })
      const frames = lpStream(stream, frameLimits)
      await frames.write(encodeLookupRequest(request), { signal })
      const response = decodeLookupResponse((await frames.read({ signal })).subarray())
      await stream.close({ signal })
      // Drop addresses with another peer id. The handshake verifies only the id in the address, so the caller could otherwise be connected
      // to an attacker.
      return response.verdict === 'accept'
        ? response.value.filter(address => peerIdOfAddress(address) === request.peer)
        : []
    } catch (thrown) {
      // One failed request is harmless, because the lookup's other requests take other paths.
      this.#init.log.debug({ peer: neighbour, cause: messageOf(thrown) }, 'a request got no response')
      stream?.abort(thrown as Error)
      return []
    }
  }
}
