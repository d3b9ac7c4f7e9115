// In a private network, a peer must verify that the other side is a member before it reveals anything about members. So each hello message
// of a sync carries a credential. A certificate itself reveals members, so a peer presents its own only to the peers of its ticket, to the
// peers in its roster, and to peers that have presented theirs. A newcomer therefore always knows a member before it identifies itself to
// that member.

import { setAndEvictOldest } from '@instar/core'
import { effectiveAdmissionRules, isPrivateNetwork, isValidAuthorPass, type TrustState } from '@instar/signer'
import type { Announcements } from '../overlay/announcements.js'
import type { MembershipPrivacy } from '../overlay/privacy.js'
import { rejectBackdatedAdmission } from '../admission/admission-checker.js'
import type { AdmissionService } from '../admission/admission-service.js'

/** A member's certificate in base64, or the pass of an author's temporary peer. Both are valid only for the peer that they name. */
export interface SyncCredential {
  readonly certificate?: string | undefined
  readonly pass?: string | undefined
}

export interface SyncCredentialsInit {
  readonly self: string
  readonly trusted: () => TrustState
  readonly admission: Pick<AdmissionService, 'evaluateAdmission' | 'ownCertificate'>
  readonly announcements: Pick<Announcements, 'isAdmitted' | 'findAnnouncement' | 'namedPeers'>
  /** Returns the pass of this peer, if it is an author's temporary peer. */
  readonly pass?: (() => string | undefined) | undefined
  readonly wallMs: () => number
}

interface PresentedCredential {
  readonly credential: SyncCredential
  /** The cached expiry time of the credential, or 0 if it is invalid. `by` holds the trust documents that it was verified against. */
  judged?: { readonly by: TrustState; readonly untilMs: number }
}

/** The most peers to track. This limit is above the number of connections that a peer can have. */
const peersMax = 4096

/** Selects the credential that this peer presents in a sync, and decides what the credentials of other peers allow. */
export class SyncCredentials implements MembershipPrivacy {
  readonly #init: SyncCredentialsInit
  /** The credential from the latest hello message of each connected peer. */
  readonly #presented = new Map<string, PresentedCredential>()
  /** For each connected peer that has seen this peer's credential: whether its last response treated this peer as a stranger. */
  readonly #treatsAsStranger = new Map<string, boolean>()

  constructor(init: SyncCredentialsInit) {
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
   * Whether a peer has presented a certificate that has expired, but is neither revoked nor backdated. Such a peer still runs the service,
   * so it must still receive halts.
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

  /** Whether a credential proves that a peer is a support member or an author. */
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

  /** Whether a peer's last response has treated this peer as a stranger. */
  isRefusedBy(peer: string): boolean {
    return this.isPrivate() && this.#treatsAsStranger.get(peer) === true
  }

  /**
   * Whether all known peers that have responded treat this peer as a stranger. This peer then cannot get the trust documents that would
   * explain why.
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
    // Use the same rule as for calls: a member is not locked out because a clock is behind, or because `member gone` was run for it.
    const judged = admission.evaluateAdmission({ peer, epoch: Infinity, certificate })
    return judged.by === 'certificate' ? judged.untilMs : 0
  }
}
