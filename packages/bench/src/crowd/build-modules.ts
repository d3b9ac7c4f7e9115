// The crowd (the emulated members of this benchmark) creates its messages with internal modules of the measured build of Instar. So the
// messages have that build's format, and follow its rules. These types describe only the parts that the crowd uses, and must be valid for
// every build that `--against` may name.

import type { Announcement, AnnouncementContent } from '@instar/formats'
import type { Libp2p, PrivateKey, Stream } from '@libp2p/interface'
import { importFromClone } from '../other-build.js'

export type SigningKey = Pick<PrivateKey, 'publicKey' | 'sign'>

interface Publisher {
  readonly envelope: Uint8Array
  start(): void
  announce(content: AnnouncementContent): void
}

export interface CrowdSyncHelloMessage {
  readonly version: number
  readonly chainId: string
  readonly digest: readonly string[]
  readonly announcements: readonly Uint8Array[]
}

interface SyncFrames {
  send(message: object): Promise<void>
  receive(): Promise<{ readonly type: string } | undefined>
  close(): void
}

export interface LengthPrefixedStream {
  read(): Promise<{ subarray(): Uint8Array }>
  write(bytes: Uint8Array): Promise<void>
}

interface Gossipsub {
  handleIHave: () => unknown[]
  handleReceivedMessage: (from: unknown, message: { readonly data: Uint8Array }) => Promise<void>
  sendRpc(peer: string, frame: object): boolean
  subscribe(topic: string): void
  getMeshPeers(topic: string): string[]
}

export type GossipNode = Libp2p<{ pubsub: Gossipsub }>

export interface InstarInternalModules {
  readonly AnnouncementPublisher: new (init: object) => Publisher
  readonly defaultRates: object
  sealAnnouncement(statement: Announcement, key: SigningKey): Promise<Uint8Array>
  shortenEnvelope(envelope: Uint8Array, previous: Uint8Array): Uint8Array
  completeEnvelope(bytes: Uint8Array, findEnvelope: () => Uint8Array | undefined): Uint8Array | undefined
  claimedSignerOf(bytes: Uint8Array): string | undefined
  readStoredAnnouncement(envelope: Uint8Array): Announcement | undefined

  createNode(init: object): Promise<GossipNode>
  announcementTopicName(network: string): string

  readonly syncProtocol: string
  readonly SyncMessageStream: new (stream: Stream, timeoutMs: number, signal: AbortSignal) => SyncFrames
  toRosterStamp(entry: object): unknown
  computeRosterDigest(stamps: readonly unknown[], bucketCount: number): string[]
  computeRosterBucketCount(stampCount: number): number
  buildRosterCompareResponse(
    roster: object,
    request: object,
    asking: string
  ): Pick<CrowdSyncHelloMessage, 'announcements'>

  readonly shortNameLength: number
  lpStream(stream: Stream): LengthPrefixedStream
  encodeRollCall(message: object): Uint8Array
  decodeRollCall(bytes: Uint8Array): { readonly value?: { readonly asks: boolean } }

  importInvitationKey(secret: string): { sign(bytes: Uint8Array): Promise<Uint8Array> }
  encodeCanonicalJson(value: unknown): Uint8Array
  encodeConfirmationPayload(parts: Record<'certificate' | 'invitation', { readonly body: Uint8Array }>): Uint8Array
}

const filesByFolder = {
  'network/dist/overlay': [
    'announcement-envelope',
    'announcement-pace',
    'announcement-publisher',
    'libp2p-node',
    'topics'
  ],
  'network/dist/sync': ['compare-rosters', 'digest', 'message-stream', 'messages'],
  'network/dist/liveness': ['roll-call', 'roll-call-streams'],
  'signer/dist': ['admission/certificate', 'admission/invitation', 'metadata/canonical-json'],
  '../node_modules/@libp2p/utils/dist/src': ['index']
}

/** Imports from a built clone of Instar the internal modules that the emulated members need. */
export async function loadInstarInternalModules(clone: string): Promise<InstarInternalModules> {
  const files = Object.entries(filesByFolder).flatMap(([folder, names]) => names.map(name => `${folder}/${name}.js`))
  const modules = await Promise.all(files.map(file => importFromClone<object>(clone, file)))
  return Object.assign({}, ...modules) as InstarInternalModules
}
