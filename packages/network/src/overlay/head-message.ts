import { accept, reject, type Json, type Verdict, ignore } from '@instar/formats'
import {
  listDocumentsToStore,
  parseTrustHeads,
  summariseTrustHeads,
  type DocumentRole,
  type TrustedDocument,
  type TrustHeads,
  type TrustState
} from '@instar/signer/internal'
import { isMembersOnlyDocument } from '../trust/members-only.js'
import { encodeMessageContainer, type MessageContainer } from './container.js'

export const trustUpdateMessageBytesMax = 16 * 1024
/** The bytes reserved in each message for signed halt orders and evidence of forks. */
const urgentBytesMax = 4 * 1024

/**
 * A gossip message about new trust documents. It lists the versions and hashes of the sender's newest documents. It also includes the most
 * important documents themselves, as far as space allows.
 */
export interface TrustUpdateMessage {
  readonly heads: TrustHeads
  /** The documents in the order in which they can be verified. */
  readonly documents: readonly Uint8Array[]
}

/**
 * Creates the message that notifies neighbours of this peer's trusted documents. Peers with the same documents create identical messages,
 * which gossip deduplicates.
 *
 * Halts and evidence of forks come first, because receivers must be able to act on them without further requests (P1, R20). The remaining
 * space holds the largest of these sets that fits:
 *
 * - the newest descriptor, with the TUF documents targets, snapshot and timestamp (a program's descriptor is never included, because gossip
 *   reaches strangers)
 * - targets, snapshot and timestamp
 * - the timestamp
 * - nothing
 *
 * The message also names all documents that did not fit, so that receivers can fetch them.
 */
export function buildTrustUpdateMessage(state: TrustState): Uint8Array {
  const heads = JSON.parse(JSON.stringify(summariseTrustHeads(state))) as Json
  const newest = state.named.run.at(-1)?.hash
  const documents = listDocumentsToStore(state)
  const urgent = new Set(selectUrgentDocuments(documents))
  const usual = documents.filter(({ info }) => info.as === 'trusted' && usualRoles.has(info.role))
  const tries = [
    usual.filter(
      ({ info, bytes }) => info.role !== 'descriptor' || (info.hash === newest && !isMembersOnlyDocument(bytes))
    ),
    usual.filter(({ info }) => info.role !== 'descriptor'),
    usual.filter(({ info }) => info.role === 'timestamp')
  ]
  for (const chosen of tries) {
    // Filter `documents` instead of concatenating the two selections, so that the documents stay in the order in which they can be verified.
    const parts = documents.filter(each => urgent.has(each) || chosen.includes(each)).map(({ bytes }) => bytes)
    if (parts.reduce((sum, { length }) => sum + length, 0) > trustUpdateMessageBytesMax) continue
    const message = encodeMessageContainer({ format: 1, heads }, parts)
    if (message.length <= trustUpdateMessageBytesMax) return message
  }
  return encodeMessageContainer(
    { format: 1, heads },
    [...urgent].map(({ bytes }) => bytes)
  )
}

const usualRoles: ReadonlySet<DocumentRole> = new Set(['targets', 'snapshot', 'timestamp', 'descriptor'])

/** Selects the halt orders and fork evidence that fit in the message. Halt orders that are still valid have priority. */
function selectUrgentDocuments(documents: readonly TrustedDocument[]): readonly TrustedDocument[] {
  const isHalt = ({ info }: TrustedDocument) => info.role === 'halt'
  const evidence = documents.filter(({ info }) => info.as === 'evidence')
  const wanted = [
    ...documents.filter(each => isHalt(each) && each.info.as === 'trusted'),
    ...evidence.filter(isHalt),
    ...evidence.filter(each => !isHalt(each) && each.info.role !== 'admission')
  ]
  let bytes = 0
  const chosen = wanted.filter(each => {
    const fits = bytes + each.bytes.length <= urgentBytesMax
    if (fits) bytes += each.bytes.length
    return fits
  })
  return documents.filter(each => chosen.includes(each))
}

export function readTrustUpdateMessage({ header, parts }: MessageContainer): Verdict<TrustUpdateMessage> {
  if (typeof header['format'] !== 'number') return reject('UnknownFormat', 'the message names no format')
  if (header['format'] !== 1) return ignore('NeedsNewerInstar', 'this release cannot read the format of the message')
  if (parts.length > 16) return reject('TooManyDocuments', `${parts.length} documents in one message`)
  const heads = parseTrustHeads(header['heads'])
  return heads.verdict === 'accept' ? accept({ heads: heads.value, documents: parts }) : heads
}
