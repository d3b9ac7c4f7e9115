import { messageOf, setAndEvictOldest } from '@instar/formats'
import {
  compareCertificates,
  isCertificateRevoked,
  verifyCertificate,
  type Certificate,
  type TrustState
} from '@instar/signer/internal'
import type { Logger } from 'pino'
import type { PeerDatabase } from '../store/store.js'

export interface CertificateQueueInit {
  readonly trusted: () => TrustState
  readonly store: Pick<PeerDatabase, 'readValue' | 'writeValue'>
  readonly now: () => number
  readonly log: Logger
}

const storeKey = 'certificates-to-hand-on'
const queuedCertificatesMax = 256

/** Queues certificates on disk until they can be sent to their peers. Keeps only the best certificate for each peer. */
export class CertificateQueue {
  readonly #init: CertificateQueueInit
  #waiting = new Map<string, { readonly certificate: Certificate; readonly bytes: Uint8Array }>()

  constructor(init: CertificateQueueInit) {
    this.#init = init
  }

  async start(): Promise<void> {
    try {
      for (const bytes of await readStoredCertificates(this.#init, storeKey)) {
        const verified = verifyCertificate(this.#init.trusted(), bytes)
        if (verified.verdict === 'accept')
          this.#waiting.set(verified.value.peer, { certificate: verified.value, bytes })
      }
    } catch (thrown) {
      this.#init.log.error({ cause: messageOf(thrown) }, 'the stored certificates for other peers cannot be read')
    }
  }

  /** Stores a verified certificate. Resolves when it is on disk. */
  async put(certificate: Certificate, bytes: Uint8Array): Promise<void> {
    const known = this.#waiting.get(certificate.peer)
    if (known !== undefined && compareCertificates(known.certificate, certificate) < 0 && this.#isValid(known)) return
    this.#waiting = new Map(
      [...this.#waiting].filter(([peer, each]) => peer !== certificate.peer && this.#isValid(each))
    )
    setAndEvictOldest(this.#waiting, certificate.peer, { certificate, bytes }, queuedCertificatesMax)
    await this.#save()
  }

  /** Returns the certificate queued for the given peer, unless the certificate has expired or been revoked. */
  findCertificate(peer: string): Uint8Array | undefined {
    const found = this.#waiting.get(peer)
    return found !== undefined && this.#isValid(found) ? found.bytes : undefined
  }

  /** Records that a peer has announced a certificate. Deletes the certificate queued for that peer if it is the same one, or a worse one. */
  removeIfDelivered(announced: Certificate): void {
    const queued = this.#waiting.get(announced.peer)?.certificate
    if (queued === undefined || !this.#isValid({ certificate: announced })) return
    if (queued.serial === announced.serial || compareCertificates(announced, queued) < 0) this.#remove(announced.peer)
  }

  listRecipients(): readonly string[] {
    return [...this.#waiting].filter(([, each]) => this.#isValid(each)).map(([peer]) => peer)
  }

  #isValid({ certificate }: { readonly certificate: Certificate }): boolean {
    return this.#init.now() < certificate.expiresMs && !isCertificateRevoked(this.#init.trusted(), certificate)
  }

  async #save(): Promise<void> {
    const texts = [...this.#waiting.values()].map(({ bytes }) => Buffer.from(bytes).toString('base64'))
    await this.#init.store.writeValue(storeKey, Buffer.from(JSON.stringify(texts)))
  }

  #remove(peer: string): void {
    if (!this.#waiting.delete(peer)) return
    this.#save().catch((thrown: unknown) => {
      // A failed deletion is harmless: the certificate is only sent again after a restart.
      this.#init.log.warn({ cause: messageOf(thrown) }, 'could not delete a certificate that was delivered')
    })
  }
}

/** Reads a list of certificates from the store, without verifying them. */
export async function readStoredCertificates({ store }: CertificateQueueInit, key: string): Promise<Uint8Array[]> {
  const stored = await store.readValue(key)
  const texts: unknown = stored === undefined ? [] : JSON.parse(Buffer.from(stored).toString('utf8'))
  return Array.isArray(texts) ? texts.map(text => new Uint8Array(Buffer.from(String(text), 'base64'))) : []
}
