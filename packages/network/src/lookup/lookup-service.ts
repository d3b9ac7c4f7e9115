import { admittedMax, isLive, messageOf, setNewest, TokenBucket, type Roster } from '@instar/core'
import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import type { Logger } from 'pino'
import type { AdmissionService } from '../admission/admission-service.js'
import { peerOf } from '../overlay/address-book.js'
import type { Announcements } from '../overlay/announcements.js'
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
  readonly announcements: Pick<Announcements, 'isAdmitted' | 'isLive' | 'onHeard'>
  readonly certificates: Pick<AdmissionService, 'waitingFor'>
  readonly log: Logger
}

const frameLimits = { maxDataLength: lookupLimits.messageBytesMax, maxBufferSize: 2 * lookupLimits.messageBytesMax }

/** Connects {@link AddressLookup} to the overlay, and decides who may take part in a lookup. */
export class LookupService {
  readonly #init: LookupServiceInit
  readonly #lookup: AddressLookup
  readonly #trails = new Map<string, string>()
  readonly #forClients = new TokenBucket(
    lookupLimits.forClientsPerSecond,
    lookupLimits.forClientsAtOnce,
    performance.now()
  )

  constructor(init: LookupServiceInit) {
    const { overlay, announcements, roster } = init
    this.#init = init
    this.#lookup = new AddressLookup({
      // A request names a member, so strangers and revoked or lapsed members get none.
      neighbours: () => overlay.neighboursWith(lookupProtocol).filter(peer => announcements.isAdmitted(peer)),
      trailTo: peer => this.#trails.get(peer),
      addressesOf: peer => overlay.addressesOf(peer),
      memberCount: () => roster().size,
      send: (neighbour, request) => this.#send(neighbour, request),
      dial: (peer, addresses) => overlay.dialler.tryAddresses(peer, addresses),
      monoMs: () => performance.now(),
      random: Math.random
    })
  }

  /** Call it before the overlay starts. */
  async start(): Promise<void> {
    const { overlay, announcements, roster } = this.#init
    // The roster's own strings cost no further memory.
    const toShared = (peer: string): string => roster().get(peer)?.announcement.peer ?? peer
    announcements.onHeard(({ peer }, from, admission) => {
      if (admission.by === 'nothing') return
      // A move to the end for each announcement would make the map rebuild its table.
      if (this.#trails.has(peer)) this.#trails.set(peer, toShared(from))
      else setNewest(this.#trails, toShared(peer), toShared(from), admittedMax)
    })
    overlay.dialler.lookUp = peer => this.#maybeLookUp(peer)
    await overlay.handle(lookupProtocol, (stream, peer) => this.#serve(stream, peer), { maxInboundStreams: 64 })
  }

  /** Returns the addresses of a live member for a client, or none. This peer connects to the member first, which proves them. */
  async locate(peer: string): Promise<readonly string[]> {
    const { overlay, announcements, log } = this.#init
    if (!announcements.isLive(peer) || !announcements.isAdmitted(peer)) return []
    if (!overlay.neighbours().has(peer) && !this.#forClients.take(1, performance.now())) return []
    try {
      const { direction, remoteAddr } = await overlay.dialler.connect(peer)
      // The member reports its other addresses only after the handshake.
      return [...new Set([...(direction === 'outbound' ? [remoteAddr.toString()] : []), ...overlay.addressesOf(peer)])]
    } catch (thrown) {
      log.debug({ peer, cause: messageOf(thrown) }, 'could not locate a member for a client')
      return []
    }
  }

  /** Silent members and invented ids cause no lookup. A peer that waits for its certificate may be missing from the roster. */
  async #maybeLookUp(peer: string): Promise<boolean> {
    const { roster, certificates } = this.#init
    const entry = roster().get(peer)
    const isSought = entry?.admission.by === 'certificate' ? isLive(entry) : certificates.waitingFor(peer).length > 0
    return isSought && this.#lookup.connect(peer, entry?.announcement.epoch ?? 0)
  }

  /** If this throws, the overlay resets the stream. */
  async #serve(stream: Stream, from: string): Promise<void> {
    const { overlay, announcements } = this.#init
    // In a private network, a credential also admits an author, and a member whose announcement has not arrived yet.
    const mayAsk = overlay.privacy.mayKnow(from) && (overlay.privacy.isPrivate() || announcements.isAdmitted(from))
    if (!mayAsk) throw new Error('not a member')
    const signal = AbortSignal.timeout(lookupLimits.requestMs)
    const frames = lpStream(stream, frameLimits)
    const request = decodeLookupRequest((await frames.read({ signal })).subarray())
    if (request.verdict !== 'accept') throw new Error(request.detail)
    await frames.write(encodeLookupResponse(await this.#lookup.answer(from, request.value)), { signal })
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
      // The handshake proves only the id in the address. Another id would lead the caller to the liar.
      return response.verdict === 'accept' ? response.value.filter(address => peerOf(address) === request.peer) : []
    } catch (thrown) {
      // The other requests take other ways.
      this.#init.log.debug({ peer: neighbour, cause: messageOf(thrown) }, 'a request got no response')
      stream?.abort(thrown as Error)
      return []
    }
  }
}
