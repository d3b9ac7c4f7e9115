import { InstarError, type Verdict } from '@instar/formats'
import type { TrustService } from '@instar/network'
import { listDocumentsToStore, type DocumentInfo, type TrustState } from '@instar/signer/internal'
import type { DocumentVerdict, TrustDocuments, TrustDocumentSubmission } from '../schema/control-types.js'

/** Returns all trusted documents. Tools copy them to other peers, or create the next documents from them. */
export function collectTrustDocuments(state: TrustState): TrustDocuments {
  const documents = listDocumentsToStore(state)
  return {
    documents: documents.filter(({ info }) => info.role !== 'descriptor').map(({ bytes }) => bytes),
    descriptors: documents
      .filter(({ info }) => info.role === 'descriptor')
      .sort((a, b) => a.info.version - b.info.version)
      .map(({ bytes }) => bytes)
  }
}

/** Submits documents. They are verified like documents from neighbours, and stored together. @throws InstarError OtherRelease */
export async function submitTrustDocuments(
  trust: Pick<TrustService, 'submitTogether' | 'mustAwaitUpdateCommit'>,
  { documents, descriptor }: TrustDocumentSubmission
): Promise<readonly DocumentVerdict[]> {
  // If this peer cannot accept the version's descriptor yet, reject the whole submission. Otherwise the other documents would publish the
  // version, although no peer has its descriptor.
  if (descriptor !== undefined && trust.mustAwaitUpdateCommit(descriptor))
    throw new InstarError(
      'OtherRelease',
      'This version needs the Instar that is still on trial at this peer: try again when the peer has committed that update, or publish at another peer.'
    )
  const verdicts = await trust.submitTogether(descriptor ? [...documents, descriptor] : documents, 'operator')
  return verdicts.map((verdict, i) => {
    const isDescriptor = i === documents.length
    const accepted = ({ role, version }: DocumentInfo) =>
      isDescriptor ? `descriptor of version ${version}` : `${role} ${version}`
    return toDocumentVerdict(verdict, accepted, isDescriptor ? 'descriptor' : `document ${i + 1}`)
  })
}

/**
 * Converts a verdict on a document to the format of the control API. The result names the document. If the document was accepted, the
 * callback `accepted` builds that name from its content. Otherwise the name is `refused`.
 */
export function toDocumentVerdict<T>(
  verdict: Verdict<T>,
  accepted: (value: T) => string,
  refused: string
): DocumentVerdict {
  if (verdict.verdict === 'accept') return { document: accepted(verdict.value), verdict: 'accept' }
  return { document: refused, verdict: verdict.verdict, code: verdict.code, detail: verdict.detail }
}
