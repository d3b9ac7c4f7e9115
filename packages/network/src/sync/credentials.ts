// In a private network, a peer must verify that the other side is a member before it reveals anything about members. So each hello message
// of a sync carries a credential. A certificate itself reveals members, so a peer presents its certificate only to peers that are listed in
// its ticket or its roster, or that have presented their certificate first. A newcomer therefore identifies itself only to members that it
// already knows.

import { setAndEvictOldest } from '@instar/formats'
import { effectiveAdmissionRules, isPrivateNetwork, isValidAuthorPass, type TrustState } from '@instar/signer/internal'
import type { AnnouncementService } from '../overlay/announcements.js'
import type { MembershipPrivacy } from '../overlay/privacy.js'
import { rejectBackdatedAdmission } from '../admission/admission-checker.js'
import type { AdmissionService } from '../admission/admission-service.js'

/**
 * A peer's proof that it may take part: a member's certificate in base64, or a pass that an author has signed for a temporary peer. Each is
 * valid only for the peer that it names.
 */
export interface SyncCredential {
  readonly certificate?: string | undefined
  readonly pass?: string | undefined
}

export interface SyncCredentialManagerInit {
  readonly self: string
  readonly trusted: () => TrustState
  readonly admission: Pick<AdmissionService, 'evaluateAdmission' | 'ownCertificate'>
  readonly announcements: Pick<AnnouncementService, 'isAdmitted' | 'findAnnouncement' | 'namedPeers'>
  /** If this peer is a temporary peer that an author runs, returns its pass: a signed permission that replaces a member's certificate. */
  readonly pass?: (() => string | undefined) | undefined
  readonly wallMs: () => number
}

interface PresentedCredential {
  readonly credential: SyncCredential
  /**
   * The cached result of verifying the credential. `untilMs` is its expiry time, or 0 if it is invalid. `by` holds the trust documents that
   * it was verified against.
   */
  judged?: { readonly by: TrustState; readonly untilMs: number }
}

/** The most peers to track. This limit is above the number of connections that a peer can have. */
const peersMax = 4096

/** Selects the credential that this peer presents in a sync, and decides what the credentials of other peers allow. */
export class SyncCredentialManager implements MembershipPrivacy {
  readonly #init: SyncCredentialManagerInit
  /** The credential from the latest hello message of each connected peer. */
  readonly #presented = new Map<string, PresentedCredential>()
  /** For each connected peer that has seen this peer's credential: whether its last response treated this peer as a stranger. */
  readonly #treatsAsStranger = new Map<string, boolean>()

  constructor(init: SyncCredentialManagerInit) {
    this.#init = init
  }

  isPrivate(): boolean {
    return isPrivateNetwork(this.#init.trusted())
  }

  maySeeMembers(peer: string): boolean {
    return (
      this.isOpenNetwork() ||
      this.#hasValidCredential(peer) ||
      (this.isPrivate() && this.#init.announcements.isAdmitted(peer))
    )
  }

  /**
   * Whether a peer is a lapsed member: it has presented a certificate that has expired, but is neither revoked nor backdated. Such a peer
   * still runs the service, so it must still receive halts.
   */
  isLapsed(peer: string): boolean {
    const { admission, announcements, wallMs } = this.#init
    const certificate = this.#presented.get(peer)?.credential.certificate
    const judged = admission.evaluateAdmission({ peer, epoch: Infinity, certificate })
    const known = rejectBackdatedAdmission(judged, announcements.findAnnouncement(peer)?.admission, wallMs())
    return known.by === 'certificate' && wallMs() >= known.untilMs
  }

  /** Whether this peer knows that its network is not private. */
  isOpenNetwork(): boolean {
    return this.#init.trusted().roots.length > 0 && !this.isPrivate()
  }

  /** Returns this peer's credential, or an empty one if the other peer must not see it. */
  selectOwnCredential(peer: string): SyncCredential {
    const { announcements, admission, pass } = this.#init
    const mayShow =
      this.maySeeMembers(peer) ||
      announcements.namedPeers.has(peer) ||
      announcements.findAnnouncement(peer) !== undefined
    return mayShow ? { certificate: admission.ownCertificate()?.text, pass: pass?.() } : {}
  }

  /** Whether a credential proves that a peer is a member or an author. */
  isValid(peer: string, credential: SyncCredential): boolean {
    return this.#init.wallMs() < this.#validUntilMs(peer, credential)
  }

  /** Whether a credential proves that a peer may read this peer's name and failure output. Only authors and support members may. */
  allowsReadingDetails(peer: string, credential: SyncCredential): boolean {
    const isSupport = effectiveAdmissionRules(this.#init.trusted()).support.has(peer)
    return (isSupport || credential.pass !== undefined) && this.isValid(peer, credential)
  }

  /** Whether this peer may read the names and shared errors of other members. Only support members and authors may. */
  mayReadDetails(): boolean {
    const { self, trusted, pass } = this.#init
    return effectiveAdmissionRules(trusted()).support.has(self) || pass?.() !== undefined
  }

  /** Whether this peer's status omits the problems of other peers. That is the case for an ordinary member of a private network. */
  hidesOthersProblems(): boolean {
    return this.isPrivate() && !this.mayReadDetails()
  }

  /**
   * Stores the credential from a peer's hello message. It is verified only on use, because the trust documents needed to verify it may
   * arrive later.
   */
  recordCredential(peer: string, credential: SyncCredential | undefined): void {
    if (credential !== undefined && !this.isOpenNetwork())
      setAndEvictOldest(this.#presented, peer, { credential }, peersMax)
  }

  /** Records whether a peer's response has treated this peer as a stranger. */
  recordResponse(peer: string, isWithheld: boolean): void {
    if (!this.isOpenNetwork()) setAndEvictOldest(this.#treatsAsStranger, peer, isWithheld, peersMax)
  }

  /** Whether the other peer treated this peer as a stranger in its last response. */
  isRefusedBy(peer: string): boolean {
    return this.isPrivate() && this.#treatsAsStranger.get(peer) === true
  }

  /**
   * Whether this peer is treated as a stranger by all known peers that have responded. In that case, they also withhold the trust documents
   * that would show why it is not admitted.
   */
  isRefusedByAll(): boolean {
    const { announcements } = this.#init
    const known = [...this.#treatsAsStranger].filter(
      ([peer]) => announcements.namedPeers.has(peer) || announcements.findAnnouncement(peer)
    )
    return this.isPrivate() && known.length > 0 && known.every(([, refuses]) => refuses)
  }

  /** Deletes the records of a peer. Call it when the peer has disconnected. */
  forget(peer: string): void {
    this.#presented.delete(peer)
    this.#treatsAsStranger.delete(peer)
  }

  #hasValidCredential(peer: string): boolean {
    const shown = this.#presented.get(peer)
    if (shown === undefined) return false
    const by = this.#init.trusted()
    if (shown.judged?.by !== by) shown.judged = { by, untilMs: this.#validUntilMs(peer, shown.credential) }
    return this.#init.wallMs() < shown.judged.untilMs
  }

  #validUntilMs(peer: string, { certificate, pass }: SyncCredential): number {
    const { trusted, admission } = this.#init
    if (pass !== undefined) return isValidAuthorPass(trusted(), peer, pass) ? Infinity : 0
    // Apply the same admission rule as for calls. A member is still accepted if a clock is behind, or if the member was declared lost with
    // `instar member gone`.
    const judged = admission.evaluateAdmission({ peer, epoch: Infinity, certificate })
    return judged.by === 'certificate' ? judged.untilMs : 0
  }
}
