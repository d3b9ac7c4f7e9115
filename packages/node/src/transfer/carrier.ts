import { InstarError } from '@instar/core'
import { trust, type TrustState } from '@instar/signer'
import type { CarriedAnnouncement, DocumentVerdict } from '../operator/schema/control-types.js'
import type { CarriedPeer } from './carried-peer.js'

/** The numbers of documents and bundles that an import sent to a peer. */
export interface Carried {
  readonly documents: number
  /** The number of documents that were not new: the peer already had the same or a newer version. */
  readonly known: number
  /** The number of documents that the peer ignored because it lacks the documents that authorize them. */
  readonly unused: number
  readonly heard: number
  readonly bundles: readonly string[]
  /** The bundles that are missing both at the peer and in the import source. */
  readonly missingBundles: readonly string[]
}

const batchBytesMax = 512 * 1024
const batchMax = 100

/**
 * Sends the documents, announcements and bundles of an import to a peer. Documents and announcements go in batches of limited size. A dry
 * run only verifies the documents and sends nothing.
 */
export class Carrier {
  readonly #peer: CarriedPeer
  #state: TrustState
  readonly #nowMs: number
  readonly #dryRun
  #batch: Uint8Array[] = []
  #announcements: CarriedAnnouncement[] = []
  readonly #counts = { documents: 0, known: 0, unused: 0, heard: 0 }
  readonly #bundles = new Set<string>()
  readonly #missing = new Set<string>()

  constructor(peer: CarriedPeer, state: TrustState, nowMs: number, dryRun = false) {
    this.#peer = peer
    this.#state = state
    this.#nowMs = nowMs
    this.#dryRun = dryRun
  }

  get carried(): Carried {
    return { ...this.#counts, bundles: [...this.#bundles], missingBundles: [...this.#missing] }
  }

  async carry(document: Uint8Array): Promise<void> {
    const bytes = this.#batch.reduce((sum, each) => sum + each.byteLength, document.byteLength)
    if (bytes > batchBytesMax || this.#batch.length >= batchMax) await this.end()
    this.#batch.push(document)
  }

  /**
   * Sends the remaining documents and waits until the peer has checked them. @throws InstarError NotTrusted for a document that can never
   * become valid
   */
  async end(): Promise<void> {
    const documents = this.#batch
    this.#batch = []
    if (documents.length === 0) return
    for (const verdict of this.#dryRun ? this.#judge(documents) : await this.#peer.submit({ documents }))
      this.#count(verdict)
  }

  async carryAnnouncement(announcement: CarriedAnnouncement): Promise<void> {
    this.#announcements.push(announcement)
    if (this.#announcements.length >= batchMax) await this.endAnnouncements()
  }

  /**
   * Sends the remaining announcements. A refusal is not an error, because an announcement may be old or come from a peer that is not
   * admitted. A dry run skips announcements, because only the peer can tell which are new.
   */
  async endAnnouncements(): Promise<void> {
    const announcements = this.#announcements
    this.#announcements = []
    if (announcements.length === 0 || this.#dryRun) return
    const verdicts = await this.#peer.hear(announcements)
    this.#counts.heard += verdicts.filter(each => each.verdict === 'accept').length
  }

  async hasBundle(id: string): Promise<boolean> {
    return this.#bundles.has(id) || (await this.#peer.bundle(id)).complete
  }

  missingBundle(id: string): void {
    this.#missing.add(id)
  }

  /** Sends the manifest of a bundle. Returns the paths of the files that the peer does not have yet. */
  async beginBundle(id: string, manifest: Uint8Array): Promise<ReadonlySet<string>> {
    return new Set(this.#dryRun ? [] : (await this.#peer.putManifest(id, manifest)).missing)
  }

  async carryFile(id: string, path: string, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    await this.#peer.putFile(id, path, bytes)
  }

  async endBundle(id: string): Promise<void> {
    if (this.#dryRun || (await this.#peer.bundle(id)).complete) this.#bundles.add(id)
    else throw new InstarError('BundleInvalid', `The peer did not complete the bundle ${id}; see its log.`)
  }

  #judge(documents: readonly Uint8Array[]): readonly DocumentVerdict[] {
    return documents.map(document => {
      const { verdict, state } = trust(this.#state, document, this.#nowMs)
      this.#state = state
      if (verdict.verdict === 'accept')
        return { document: `${verdict.value.role} ${verdict.value.version}`, verdict: 'accept' }
      return { document: 'document', ...verdict }
    })
  }

  #count({ document, verdict, code, detail }: DocumentVerdict): void {
    if (verdict === 'reject') {
      throw new InstarError('NotTrusted', `The peer refused ${document}: ${detail ?? code ?? 'it gave no reason'}.`, {
        detail: { code }
      })
    }
    const isKnown = code === 'Known' || code === 'Older'
    this.#counts[verdict === 'accept' ? 'documents' : isKnown ? 'known' : 'unused']++
  }
}
