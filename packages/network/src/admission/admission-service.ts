import type { PeerAdmission } from '@instar/core'
import { InstarError, invariant, toIsoExpiry, toIsoTime, type Announcement, type Verdict } from '@instar/formats'
import {
  confirmCertificate,
  createCertificateFromInvitation,
  dropConfirmationByRevokedWitness,
  effectiveAdmissionRules,
  hasSameAdmissionRules,
  isPeerRevoked,
  missingAdmissionPages,
  parseCertificate,
  parseInvitation,
  verifyCertificate,
  type Certificate,
  type InvitationWithKey,
  type TrustState
} from '@instar/signer/internal'
import type { PrivateKey } from '@libp2p/interface'
import pLimit from 'p-limit'
import type { TrustService } from '../trust/trust-service.js'
import { CertificateQueue } from './certificate-queue.js'
import { OwnCertificateStore, type OwnCertificate, type OwnCertificateStoreInit } from './own-certificates.js'
import { AdmissionChecker, type AdmissionSubject } from './admission-checker.js'

export interface AdmissionServiceInit extends Omit<OwnCertificateStoreInit, 'trusted'> {
  readonly trust: Pick<TrustService, 'state' | 'onChange'>
  /** The key of this peer, with which it confirms the certificates of invited peers. */
  readonly identity: PrivateKey
}

/** Callbacks into the announcement and sync services. Those services depend on this one, so they are created later. */
interface AdmissionCallbacks {
  /** Returns the current epoch of this peer, a number that grows with each start. */
  readonly epoch: () => number
  /** Runs when the admission rules or keys have changed. The callback must recheck the admission of every known peer before it resolves. */
  readonly onChange: () => Promise<void>
  /** Runs when the certificate that this peer includes in its announcements changes. */
  readonly onOwnChange: () => void
  /** Runs whenever the time at which this peer's membership lapses has changed. That time is initially Infinity. */
  readonly onLapseChange?: (lapsesAtMs: number) => void
  /** Syncs trust documents with a peer, connecting first if necessary. The sync also delivers any certificate queued for that peer. */
  readonly reach: (peer: string) => Promise<void>
  /** Picks a live member from which to fetch a missing page of the admission document, because all neighbours may withhold it. */
  readonly pickPageSource?: () => string | undefined
}

interface SubmittedCertificate {
  readonly certificate: Certificate
  /**
   * What happened to the certificate:
   *
   * - `kept`: it belongs to this peer, which now uses it.
   * - `handedOver`: it belongs to another peer, and was sent there.
   * - `waits`: it belongs to another peer, and is stored until that peer can be reached.
   */
  readonly outcome: 'kept' | 'handedOver' | 'waits'
}

/**
 * How often the service rechecks this peer's certificates. Each check also dials one peer: the recipient of a queued certificate, a witness
 * that can confirm this peer's certificate, or a member that can send missing pages of the admission document.
 */
const checkEveryMs = 60_000

/**
 * Decides which peers are admitted, so that their announcements influence decisions (R21). Also manages the certificate of this peer (§5).
 */
export class AdmissionService {
  readonly #init: AdmissionServiceInit
  readonly #checker: AdmissionChecker
  readonly #certificates: OwnCertificateStore
  readonly #deliveryQueue: CertificateQueue
  #callbacks: AdmissionCallbacks | undefined
  #trusted: TrustState
  #announcedCertificate: string | undefined
  readonly #serialize = pLimit(1)
  #unsubscribe: (() => void) | undefined
  #timer: NodeJS.Timeout | undefined
  #dialled = 0
  #lapsesAtMs = Infinity

  constructor(init: AdmissionServiceInit) {
    this.#init = init
    const trusted = (): TrustState => init.trust.state()
    this.#trusted = trusted()
    this.#checker = new AdmissionChecker(trusted)
    this.#certificates = new OwnCertificateStore({ ...init, trusted })
    this.#deliveryQueue = new CertificateQueue({ ...init, trusted })
  }

  /** Sets the callbacks into the other services. Call this once, before `start`. */
  setCallbacks(callbacks: AdmissionCallbacks): void {
    this.#callbacks = callbacks
  }

  /** Starts the service. Call it after the trust service has started and before any announcement is read. */
  async start(): Promise<void> {
    await this.#certificates.start()
    await this.#deliveryQueue.start()
    this.#trusted = this.#init.trust.state()
    this.#announcedCertificate = this.ownCertificate()?.text
    this.#checkOwnCertificate()
    this.#unsubscribe = this.#init.trust.onChange(() => this.#handleTrustChange())
    this.#timer = setInterval(() => this.#runPeriodicCheck(), checkEveryMs).unref()
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    clearInterval(this.#timer)
    await this.waitForRechecks()
  }

  evaluateAdmission(announcer: AdmissionSubject): PeerAdmission {
    return this.#checker.evaluateAdmission(announcer)
  }

  /** Resolves once all peers have been checked against the current admission rules. A new peer makes no decisions until then. */
  waitForRechecks(): Promise<void> {
    return this.#serialize(() => undefined)
  }

  ownCertificate(): OwnCertificate | undefined {
    return this.#certificates.current()
  }

  /** Returns whether other peers admit this peer, and why. */
  ownAdmission(): PeerAdmission {
    return this.#checker.evaluateAdmission({
      peer: this.#init.peer,
      epoch: this.#requiredCallbacks.epoch(),
      certificate: this.ownCertificate()?.text
    })
  }

  /**
   * Creates a certificate for this peer from an invitation. If the peer already has a certificate, an expired or previously used invitation
   * is ignored.
   * @throws InstarError BadTicket
   */
  async redeemInvitation(invitation: InvitationWithKey): Promise<void> {
    const { network, peer, now, log } = this.#init
    const has = this.ownCertificate()
    const parsed = parseInvitation(invitation.document, network)
    const isNew =
      parsed.verdict === 'accept' &&
      now() < parsed.value.expiresMs &&
      !this.#certificates.hasUsedInvitation(parsed.value.serial)
    if (has !== undefined && !isNew) return
    await this.#certificates.adopt(await createCertificateFromInvitation(invitation, { network, peer, nowMs: now() }))
    log.info({ invitation: parsed.verdict === 'accept' ? parsed.value.serial : undefined }, 'admitted by an invitation')
    this.#checkOwnCertificate()
  }

  /**
   * Returns the certificates to send to the given peer. These are the certificate queued for that peer, if any, and this peer's own
   * unconfirmed certificate, if that peer is a witness that can confirm it.
   */
  listCertificatesToSend(peer: string): readonly Uint8Array[] {
    const own = this.#listPendingWitnesses().includes(peer) ? this.#certificates.findUnconfirmed()?.bytes : undefined
    return [this.#deliveryQueue.findCertificate(peer), own].filter(each => each !== undefined)
  }

  /**
   * Confirms the provisional certificate that a neighbour has created from an invitation. Does so only if the certificate names this peer
   * as a witness, and the invitation is still valid.
   */
  async confirmAsWitness(bytes: Uint8Array): Promise<Uint8Array | undefined> {
    const { trust, peer, identity, now } = this.#init
    return confirmCertificate(trust.state(), bytes, { peer, sign: body => identity.sign(body) }, now())
  }

  /** Verifies a certificate that a neighbour sent. Accepts it only if it is for this peer. */
  async receiveCertificate(bytes: Uint8Array): Promise<Verdict<Certificate>> {
    const verdict = await this.#certificates.offer(bytes)
    if (verdict.verdict !== 'accept') return verdict
    const { serial, expiresMs } = verdict.value
    this.#init.log.info({ serial, expires: toIsoExpiry(expiresMs) }, 'this peer received a certificate')
    this.#checkOwnCertificate()
    return verdict
  }

  /**
   * Accepts a certificate from an operator. A certificate for another peer is stored and sent to that peer.
   *
   * @throws InstarError BadInput, NotTrusted, WrongNetwork
   */
  async submitCertificate(bytes: Uint8Array): Promise<SubmittedCertificate> {
    const { peer, network, now, log } = this.#init
    const certificate = parseCertificate(bytes, network)
    if (now() >= certificate.expiresMs)
      throw new InstarError(
        'BadInput',
        `The certificate expired at ${toIsoTime(certificate.expiresMs)}: sign a new one.`
      )
    const verified = verifyCertificate(this.#init.trust.state(), bytes)
    if (verified.verdict !== 'accept') {
      throw new InstarError(
        verified.verdict === 'reject' ? 'BadInput' : 'NotTrusted',
        `The certificate does not verify with the trust documents of this peer: ${verified.detail}.`
      )
    }
    if (certificate.peer === peer) {
      const taken = await this.receiveCertificate(bytes)
      if (taken.verdict !== 'accept' && taken.code !== 'Known')
        throw new InstarError('BadInput', `The certificate cannot be used: ${taken.detail}.`)
      return { certificate, outcome: 'kept' }
    }
    await this.#deliveryQueue.put(certificate, bytes)
    try {
      await this.#requiredCallbacks.reach(certificate.peer)
      return { certificate, outcome: 'handedOver' }
    } catch (thrown) {
      log.info({ err: thrown, peer: certificate.peer }, 'a certificate is stored until its peer can be reached')
      return { certificate, outcome: 'waits' }
    }
  }

  /**
   * Handles another peer's announcement. If the peer announces a certificate that is at least as good as the one queued for it, the
   * queued certificate is dropped.
   */
  handleAnnouncement({ peer, certificate }: Announcement): void {
    if (certificate === undefined || this.#deliveryQueue.findCertificate(peer) === undefined) return
    const verified = verifyCertificate(this.#init.trust.state(), new Uint8Array(Buffer.from(certificate, 'base64')))
    if (verified.verdict === 'accept' && verified.value.peer === peer)
      this.#deliveryQueue.removeIfDelivered(dropConfirmationByRevokedWitness(this.#init.trust.state(), verified.value))
  }

  get #requiredCallbacks(): AdmissionCallbacks {
    invariant(this.#callbacks !== undefined, 'the admission service is connected before it starts')
    return this.#callbacks
  }

  /** Returns the witnesses that can still confirm this peer's provisional certificate. */
  #listPendingWitnesses(): readonly string[] {
    const { peer: self, trust } = this.#init
    const named = this.#certificates.findUnconfirmed()?.certificate.awaits ?? []
    return named.filter(peer => peer !== self && !isPeerRevoked(trust.state(), peer))
  }

  #handleTrustChange(): void {
    const state = this.#init.trust.state()
    const same = hasSameAdmissionRules(this.#trusted, state)
    this.#trusted = state
    if (same) return
    const { revoked, excluded, groups } = effectiveAdmissionRules(state)
    this.#init.log.info(
      { revoked: revoked.size, excluded: excluded.size, groups: groups.size },
      'the admission document has changed'
    )
    const evaluateAdmission = async (): Promise<void> => {
      await this.#certificates.retryUnverified()
      this.#checkOwnCertificate()
      await this.#requiredCallbacks.onChange()
    }
    this.#serialize(evaluateAdmission).catch((thrown: unknown) => {
      this.#init.log.error({ err: thrown }, 'could not check every peer against the new admission document')
    })
  }

  #runPeriodicCheck(): void {
    this.#checkOwnCertificate()
    const waiting = [...this.#deliveryQueue.listRecipients(), ...this.#listPendingWitnesses()]
    const source =
      missingAdmissionPages(this.#trusted).length > 0 ? this.#requiredCallbacks.pickPageSource?.() : undefined
    if (source !== undefined) waiting.push(source)
    const peer = waiting[this.#dialled++ % Math.max(1, waiting.length)]
    if (peer === undefined) return
    this.#requiredCallbacks
      .reach(peer)
      .catch((thrown: unknown) =>
        this.#init.log.debug({ err: thrown, peer }, 'a peer still cannot be reached for a certificate or a page')
      )
  }

  #checkOwnCertificate(): void {
    const text = this.ownCertificate()?.text
    const admission = this.#checker.evaluateAdmission({ peer: this.#init.peer, epoch: Infinity, certificate: text })
    // A peer delays upgrades after its membership has lapsed, to wait for a renewed certificate. A stranger or a revoked peer can expect no
    // renewal, so its lapse time is Infinity.
    const lapsesAtMs =
      admission.by === 'certificate' ? admission.untilMs : admission.code === 'NeedsNewerTrust' ? 0 : Infinity
    if (lapsesAtMs !== this.#lapsesAtMs) this.#requiredCallbacks.onLapseChange?.(lapsesAtMs)
    this.#lapsesAtMs = lapsesAtMs
    if (text === this.#announcedCertificate) return
    this.#announcedCertificate = text
    this.#requiredCallbacks.onOwnChange()
  }
}
