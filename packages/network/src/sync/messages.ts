// The messages of the protocol `/instar/sync/2`, in which two peers compare trust documents. Each exchange has its own stream. One peer
// sends requests, and the other responds. Each peer first sends a hello, so that both learn whether they lack documents.

import { rehearsalCoverageSchema, reportedLossesSchema } from '@instar/core'
import { accept, certificateBytesMax, ignore, type Json, peerNamePattern, reject, type Verdict } from '@instar/formats'
import { parseTrustHeads, type TrustHeads } from '@instar/signer/internal'
import * as z from 'zod'
import { decodeMessageContainer, encodeMessageContainer } from '../overlay/container.js'
import type { KnownPeerAddresses } from '../store/store.js'
import { rosterBucketsMax, type RosterStamp } from './digest.js'

export const syncProtocol = '/instar/sync/2'

/** The maximum message size, large enough for any single trust document. */
export const syncMessageBytesMax = 1024 * 1024
/** The maximum bytes of documents or announcements in one message. The remaining space is for the header. */
export const syncPageBytesMax = 640 * 1024
export const rosterStampsPerMessageMax = 1000
/** The maximum number of failure reports that a request lists. */
export const failureReportsPerRequestMax = 4000
export const peersPerHelloMax = 32
const certificatesMax = 4

/** The lowest and highest version of the message format that this release of Instar supports (§16). */
const supportedFormats = [1, 1] as const

type Header<Type> = Readonly<Extract<z.infer<typeof headerSchema>, { type: Type }>>

export interface SyncHello extends Omit<Header<'hello'>, 'formats' | 'certificates'> {
  readonly heads: TrustHeads
  /**
   * The sender's own signed announcement. If a second process with the receiver's peer id may be running, the latest announcement from that
   * id is included too, so that the receiver can detect its duplicate.
   */
  readonly announcements: readonly Uint8Array[]
  readonly certificates: readonly Uint8Array[]
}

/** A request for the announcements that the sender lacks in the listed buckets of the roster. */
export type RosterCompareRequest = Header<'compare'>

export interface RosterCompareResponse extends Header<'differences'> {
  readonly announcements: readonly Uint8Array[]
}

/** A request for newer documents. `heads` identifies the newest documents that the sender already has. */
export interface PullDocumentsRequest extends Header<'pull'> {
  readonly heads: TrustHeads
}

/**
 * A peer's name and the output of its failures. The peer sends them only to authors and support members. For any other requester, both
 * fields are absent.
 */
export interface PeerSupportDetails {
  readonly name?: string | undefined
  /** The details of the peer's failures. Absent if the peer's operator has chosen not to share them. */
  readonly shared?: SharedFailureOutput | undefined
}

interface DocumentsResponse extends Header<'documents'> {
  readonly documents: readonly Uint8Array[]
}

export type SyncMessage =
  | SyncHello
  | RosterCompareRequest
  | RosterCompareResponse
  | PullDocumentsRequest
  | DocumentsResponse
  | Header<'askOutput' | 'output'>

const certificateSchema = z.base64().max(Math.ceil(certificateBytesMax / 3) * 4)
const credentialSchema = z.object({ certificate: certificateSchema.optional(), pass: z.string().max(512).optional() })

const sharedFailureOutputSchema = z.object({
  reasons: z.array(z.object({ version: z.int().min(1), text: z.string().max(300) })).max(16),
  differences: z.string().max(300).optional(),
  losses: reportedLossesSchema.optional(),
  coverage: rehearsalCoverageSchema.optional(),
  output: z
    .object({
      version: z.int().min(1),
      source: z.enum(['program', 'migration']),
      process: z.string().max(63).optional(),
      rehearsal: z.boolean(),
      at: z.iso.datetime(),
      lines: z.array(z.string()).max(100)
    })
    .optional(),
  exceptions: z
    .array(z.object({ version: z.int().min(1), message: z.string(), stack: z.array(z.string()), at: z.iso.datetime() }))
    .max(16)
    .optional()
})

/** The details of a peer's failures that its announcements omit: the full reasons, its program's last lines of output, and its class's exceptions. */
export type SharedFailureOutput = z.infer<typeof sharedFailureOutputSchema>

const peerSchema: z.ZodType<KnownPeerAddresses> = z.object({
  peer: z.string().max(128),
  addresses: z.array(z.string().max(256)).max(8),
  lastSeenMs: z.number()
})

const stampSchema: z.ZodType<RosterStamp> = z.tuple([z.string().max(128), z.int(), z.int(), z.boolean()])
const stampsSchema = z.array(stampSchema).max(rosterStampsPerMessageMax)

const helloSchema = z.object({
  type: z.literal('hello'),
  formats: z.tuple([z.int(), z.int()]),
  network: z.string().max(64),
  /** The newest version that the sender knows. `chainId` is the hash of that version and all earlier ones (R1, §6). */
  version: z.int().min(0),
  chainId: z.string().max(64),
  /** The sender's wall clock, in milliseconds since 1970. Peers compare it with their own, in order to detect a wrong clock. */
  clockMs: z.int().min(0),
  heads: z.unknown(),
  peers: z.array(peerSchema).max(peersPerHelloMax),
  /**
   * Hashes of the sender's roster. A request has at most one hash, which covers the whole roster. A response has one hash for each bucket
   * of the roster, or none if the two rosters are equal.
   */
  digest: z.array(z.string().max(64)).max(rosterBucketsMax),
  /**
   * Used only in a request. If the sender already has an announcement from the receiver, this is its roster stamp. The response then omits
   * that announcement.
   */
  known: stampsSchema,
  certificates: z.array(certificateSchema).max(certificatesMax).default([]),
  /** The sender's proof that it is a member or an author. It is left out if the sender knows that the network is not private. */
  credential: credentialSchema.optional(),
  /**
   * Set if the network is private, and the sender treats the receiver as a stranger. This hello message then contains nothing about
   * members.
   */
  isWithheld: z.boolean().optional()
})

/** Unknown fields are ignored, because later releases can add some. */
const headerSchema = z.discriminatedUnion('type', [
  helloSchema,
  z.object({
    type: z.literal('compare'),
    bucketCount: z.int().min(1).max(rosterBucketsMax),
    buckets: z.array(z.int()).max(rosterBucketsMax),
    /** The roster stamps of the announcements that the sender already has in the listed buckets. */
    known: stampsSchema,
    /**
     * A hash of each failure report that the sender already has, in any bucket. It is left out if the sender is still joining and needs a
     * random sample of announcements, or if the list would be too long.
     */
    reports: z.array(z.string().max(64)).max(failureReportsPerRequestMax).optional()
  }),
  z.object({
    type: z.literal('differences'),
    /** For each announcement: how many seconds its peer has been silent, or 0 if it is live. */
    silences: z.array(z.int().min(0)).max(rosterStampsPerMessageMax),
    /**
     * The sender's roster stamps for the peers whose liveness is disputed: one side considers them live, and the other side considers them
     * silent.
     */
    disputed: stampsSchema
  }),
  z.object({ type: z.literal('pull'), heads: z.unknown(), credential: credentialSchema.exactOptional() }),
  // A request for the receiver's name, and for the output of its failures.
  z.object({ type: z.literal('askOutput'), credential: credentialSchema }),
  z.object({
    type: z.literal('output'),
    name: z.string().regex(peerNamePattern).optional(),
    shared: sharedFailureOutputSchema.optional()
  }),
  z.object({ type: z.literal('documents') })
])

export function encodeSyncMessage(message: SyncMessage): Uint8Array {
  switch (message.type) {
    case 'hello': {
      const { announcements, certificates, ...header } = message
      const texts = certificates.map(each => Buffer.from(each).toString('base64'))
      return encodeMessageContainer(
        { ...toJson(header), formats: supportedFormats, certificates: texts },
        announcements
      )
    }
    case 'differences': {
      const { announcements, ...header } = message
      return encodeMessageContainer(header, announcements)
    }
    case 'compare':
    case 'pull':
    case 'askOutput':
    case 'output':
      return encodeMessageContainer(toJson(message), [])
    case 'documents':
      return encodeMessageContainer({ type: 'documents' }, message.documents)
  }
}

/** Decodes a message from another peer. Never throws. */
export function decodeSyncMessage(bytes: Uint8Array): Verdict<SyncMessage> {
  const container = decodeMessageContainer(bytes)
  if (container.verdict !== 'accept') return container
  const { header, parts } = container.value
  // Check the format versions first, because a later format can change every other field.
  const [lowest = 0] = helloSchema.shape.formats.safeParse(header['formats']).data ?? []
  if (lowest > supportedFormats[1])
    return ignore(
      'NeedsNewerInstar',
      `it needs format ${lowest}, and this peer supports ${supportedFormats.join(' to ')}`
    )
  const { type } = header
  if (typeof type === 'string' && !headerSchema.options.some(({ shape }) => shape.type.value === type))
    return ignore('NeedsNewerInstar', 'this release does not know the kind of the message')
  const parsed = headerSchema.safeParse(header)
  if (!parsed.success) return reject('NotASyncMessage', z.prettifyError(parsed.error).replace(/\n/g, ' ').slice(0, 300))
  const message = parsed.data
  if (message.type === 'documents') return accept({ type: 'documents', documents: parts })
  if (message.type === 'differences') return accept({ ...message, announcements: parts })
  if (message.type === 'compare' || message.type === 'askOutput' || message.type === 'output') return accept(message)
  const heads = parseTrustHeads(message.heads)
  if (heads.verdict !== 'accept') return heads
  if (message.type === 'pull') return accept({ ...message, heads: heads.value })
  const certificates = message.certificates.map(each => new Uint8Array(Buffer.from(each, 'base64')))
  return accept({ ...message, heads: heads.value, announcements: parts, certificates })
}

/** Selects the first documents that fit into one message. Returns at least one, so that each exchange makes progress. */
export function takeFirstPageOfDocuments(documents: readonly Uint8Array[]): readonly Uint8Array[] {
  let bytes = 0
  const end = documents.findIndex((document, i) => (bytes += document.length) > syncPageBytesMax && i > 0)
  return documents.slice(0, Math.min(end === -1 ? documents.length : end, 1000))
}

/** Converts a value that is pure JSON at run time, although its TypeScript type does not guarantee that. */
function toJson(value: object): Record<string, Json> {
  return JSON.parse(JSON.stringify(value)) as Record<string, Json>
}
