import { InstarError, ignore, messageOf, reject, type Verdict } from '@instar/formats'
import {
  compareCertificates,
  dropConfirmationByRevokedWitness,
  isCertificateRevoked,
  parseCertificate,
  verifyCertificate,
  type Certificate,
  type TrustState
} from '@instar/signer/internal'
import { ownCertificatesKey } from '../store/data-directory.js'
import { readStoredCertificates, type CertificateQueueInit } from './certificate-queue.js'

/** A certificate for this peer. */
export interface OwnCertificate {
  readonly bytes: Uint8Array
  /** The certificate in base64, as it appears in announcements. */
  readonly text: string
  readonly certificate: Certificate
  /** Whether the certificate is valid, according to the trust documents and the clock of this peer. */
  readonly counts: boolean
}

export interface OwnCertificateStoreInit extends CertificateQueueInit {
  readonly peer: string
  readonly network: string
}

/** The maximum number of certificates kept: the current one, its successor, and two that cannot be verified yet. */
const storedCertificatesMax = 4

/** Stores this peer's certificates, and selects which certificate to announce. */
export class OwnCertificateStore {
  readonly #init: OwnCertificateStoreInit
  #stored: readonly Uint8Array[] = []
  /**
   * Certificates that cannot be verified yet. They stay in memory, because on disk they could displace valid certificates. After a restart,
   * the sender sends them again.
   */
  #unverified: Uint8Array[] = []
  /** Caches the parsed certificates. Each status request reads them, and parsing them again would take a third of the request's time. */
  readonly #parsed = new WeakMap<Uint8Array, Certificate>()
  #verified: { readonly under: TrustState | undefined; readonly texts: Map<string, boolean> } = {
    under: undefined,
    texts: new Map()
  }

  constructor(init: OwnCertificateStoreInit) {
    this.#init = init
  }

  async start(): Promise<void> {
    try {
      this.#stored = await readStoredCertificates(this.#init, ownCertificatesKey)
    } catch (thrown) {
      // Continue without the stored certificates. The peer can receive them again.
      this.#init.log.error({ cause: messageOf(thrown) }, 'the stored certificates of this peer cannot be read')
    }
  }

  /**
   * Verifies and stores a certificate. The result `accept` means that the certificate is on disk. If the keys that signed the certificate
   * are not known yet, it stays in memory for {@link retryUnverified}.
   */
  async offer(bytes: Uint8Array): Promise<Verdict<Certificate>> {
    const { trusted, peer, now } = this.#init
    const verified = verifyCertificate(trusted(), bytes)
    if (verified.verdict === 'ignore') this.#queueUnverified(bytes)
    if (verified.verdict !== 'accept') return verified
    if (verified.value.peer !== peer) return reject('NotAdmitted', 'it is for another peer')
    if (now() >= verified.value.expiresMs) return ignore('CertificateExpired', 'it has expired')
    if (isCertificateRevoked(trusted(), verified.value)) return ignore('CertificateRevoked', 'it was revoked')
    if (this.#stored.some(each => Buffer.from(each).equals(bytes))) return ignore('Known', 'this peer has it already')
    await this.#persist(bytes)
    return verified
  }

  /**
   * Stores a certificate that this peer created from an invitation. It is not verified, because a new peer does not know the admission keys
   * yet.
   */
  async adopt(bytes: Uint8Array): Promise<void> {
    if (!this.#stored.some(each => Buffer.from(each).equals(bytes))) await this.#persist(bytes)
  }

  /** Retries the certificates that could not be verified earlier. Call it after the trust documents have changed. */
  async retryUnverified(): Promise<void> {
    for (const bytes of this.#unverified.splice(0)) await this.offer(bytes)
  }

  /**
   * Returns the certificate to announce. If none is valid, it returns an expired one, so that other peers see this peer as a lapsed member
   * and not as a stranger.
   */
  current(): OwnCertificate | undefined {
    return this.#rank(this.#stored)[0]
  }

  /** Whether this peer has used the invitation with this serial number. */
  hasUsedInvitation(invitation: string): boolean {
    return this.#rank(this.#stored).some(({ certificate }) => certificate.invitation === invitation)
  }

  /** Returns this peer's provisional certificate if a witness peer can still confirm it. */
  findUnconfirmed(): OwnCertificate | undefined {
    const all = this.#rank(this.#stored)
    const confirmed = all.flatMap(({ certificate }) => (certificate.confirmed === undefined ? [] : certificate.serial))
    return all.find(
      ({ certificate, bytes }) =>
        this.#parsed.get(bytes)?.awaits !== undefined &&
        !confirmed.includes(certificate.serial) &&
        !isCertificateRevoked(this.#init.trusted(), certificate) &&
        this.#init.now() < certificate.expiresMs
    )
  }

  async #persist(bytes: Uint8Array): Promise<void> {
    const best = this.#rank([bytes, ...this.#stored]).slice(0, storedCertificatesMax)
    const texts = best.map(each => each.text)
    await this.#init.store.writeValue(ownCertificatesKey, Buffer.from(JSON.stringify(texts)))
    this.#stored = best.map(each => each.bytes)
  }

  #queueUnverified(bytes: Uint8Array): void {
    const others = this.#unverified.filter(each => !Buffer.from(each).equals(bytes))
    this.#unverified = [...others, bytes].slice(-storedCertificatesMax)
  }

  #rank(list: readonly Uint8Array[]): readonly OwnCertificate[] {
    const nowMs = this.#init.now()
    return list
      .flatMap(bytes => this.#read(bytes, nowMs))
      .sort((a, b) => Number(b.counts) - Number(a.counts) || compareCertificates(a.certificate, b.certificate))
  }

  /** Whether a certificate can be verified. The result is cached until the trust documents change, because each status request needs it. */
  #isVerifiable(text: string, bytes: Uint8Array): boolean {
    const state = this.#init.trusted()
    if (this.#verified.under !== state) this.#verified = { under: state, texts: new Map() }
    const known = this.#verified.texts.get(text) ?? verifyCertificate(state, bytes).verdict === 'accept'
    this.#verified.texts.set(text, known)
    return known
  }

  #read(bytes: Uint8Array, nowMs: number): OwnCertificate[] {
    const { trusted, network } = this.#init
    try {
      const parsed = this.#parsed.get(bytes) ?? parseCertificate(bytes, network)
      this.#parsed.set(bytes, parsed)
      const certificate = dropConfirmationByRevokedWitness(trusted(), parsed)
      const text = Buffer.from(bytes).toString('base64')
      const counts =
        this.#isVerifiable(text, bytes) &&
        !isCertificateRevoked(trusted(), certificate) &&
        certificate.notBeforeMs <= nowMs &&
        nowMs < certificate.expiresMs
      return [{ bytes, text, certificate, counts }]
    } catch (thrown) {
      if (!(thrown instanceof InstarError)) throw thrown
      this.#init.log.error({ cause: thrown.message }, 'a stored certificate of this peer is damaged')
      return []
    }
  }
}
