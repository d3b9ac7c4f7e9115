import { createHash } from 'node:crypto'
import { generateKeyPairFromSeed } from '@libp2p/crypto/keys'
import { CallError, crc32c, encodeAnnouncement, InstarError, messageOf, type Announcement } from '@instar/formats'
import { summariseTrustHeads } from '@instar/signer/internal'
import { buildRoutePathPattern, httpRequestToRouteArgument } from '@instar/simulator-runtime/codec'
import { parseProblemJson } from '../../../packages/client/dist/fetch/transport.js'
import { parseWatchedQueries } from '../../../packages/gateway/dist/http/fetch-protocol.js'
import { parseAuditLine } from '../../../packages/network/dist/store/audit-line.js'
import { parseFaults } from '../../../packages/node/dist/engine/faults.js'
import { parseRequestHead } from '../../../packages/gateway/dist/http/request-head.js'
import { encodeConnectionLabel, parseConnectionLabel } from '../../../packages/gateway/dist/members/connection-label.js'
import { parseWatchdogReport } from '../../../packages/host/dist/protocol/watchdog-report.js'
import {
  completeEnvelope,
  openAnnouncement,
  readStoredAnnouncement,
  sealAnnouncement,
  shortenEnvelope
} from '../../../packages/network/dist/overlay/announcement-envelope.js'
import {
  compress,
  createGossipFrameDecoder,
  createGossipFrameEncoder,
  decompress
} from '../../../packages/network/dist/overlay/compression.js'
import { decodeMessageContainer, encodeMessageContainer } from '../../../packages/network/dist/overlay/container.js'
import { decodeRelayMessage, encodeRelayMessage } from '../../../packages/network/dist/overlay/relay-messages.js'
import { buildTrustUpdateMessage, readTrustUpdateMessage } from '../../../packages/network/dist/overlay/head-message.js'
import { decodeStoredRecord, encodeStoredRecord } from '../../../packages/network/dist/store/stored-record.js'
import { decodeSyncMessage, encodeSyncMessage } from '../../../packages/network/dist/sync/messages.js'
import { decodeRollCall, encodeRollCall } from '../../../packages/network/dist/liveness/roll-call-streams.js'
import {
  decodeLookupRequest,
  decodeLookupResponse,
  encodeLookupRequest,
  encodeLookupResponse
} from '../../../packages/network/dist/lookup/lookup-messages.js'
import {
  bundleCopyStatusSchema,
  bundleRequestSchema,
  pieceOfferSchema
} from '../../../packages/network/dist/bundles/bundle-messages.js'
import { decodeBundleMessage, decodePiece } from '../../../packages/network/dist/bundles/piece.js'
import { encodeBase58 } from '../base58.js'
import { toSeed, type Decoder } from '../decoder.js'
import { deriveBytes } from '../keys.js'
import type { FuzzedNetwork } from '../network.js'
import { sampleAnnouncement } from './core.js'

export async function nodeDecoders(net: FuzzedNetwork): Promise<readonly Decoder[]> {
  const { network, state, documents } = net
  const identity = await generateKeyPairFromSeed('Ed25519', deriveBytes('a peer'))
  // The id of a peer with an Ed25519 key contains the public key itself. These bytes are the header of the id.
  const peer = encodeBase58(Buffer.concat([Buffer.from('002408011220', 'hex'), identity.publicKey.raw]))
  const statement = encodeAnnouncement(sampleAnnouncement(network, peer))
  const sealed = async (payload: Uint8Array): Promise<Uint8Array | undefined> => {
    try {
      return await sealAnnouncement(JSON.parse(Buffer.from(payload).toString()) as Announcement, identity)
    } catch {
      // Skip invalid JSON, which a peer cannot sign. A separate fuzz target covers such input.
      return undefined
    }
  }
  const envelope = await sealAnnouncement(sampleAnnouncement(network, peer), identity)
  const heads = summariseTrustHeads(state)
  const messages = [
    encodeSyncMessage({
      type: 'hello',
      network,
      version: 1,
      chainId: '0123456789abcdef',
      clockMs: 1_800_000_000_000,
      heads,
      peers: [{ peer, addresses: ['/ip4/127.0.0.1/tcp/1'], lastSeenMs: 1 }],
      known: [[peer, 1, 2, true]],
      announcements: [envelope],
      digest: ['0123456789ab'],
      certificates: [Buffer.from('{}')]
    }),
    encodeSyncMessage({ type: 'compare', bucketCount: 2, buckets: [1], known: [[peer, 1, 2, true]] }),
    encodeSyncMessage({
      type: 'differences',
      announcements: [envelope],
      silences: [7],
      disputed: [[peer, 1, 2, false]]
    }),
    encodeSyncMessage({ type: 'pull', heads }),
    encodeSyncMessage({ type: 'documents', documents })
  ]
  const headMessage = buildTrustUpdateMessage(state)
  const opened = (bytes: Uint8Array) => [openAnnouncement(bytes, network).verdict, readStoredAnnouncement(bytes)]
  return [
    {
      name: 'label of a connection in a tunnel',
      covers: ['gateway:parseConnectionLabel'],
      seeds: [encodeConnectionLabel({ endpoint: 'port', className: 'Set', contractId: '0123456789abcdef' })],
      decode: parseConnectionLabel
    },
    {
      name: 'message of a roll call',
      covers: ['network:decodeRollCall'],
      seeds: [encodeRollCall({ asks: true, present: ['abcdef', 'ghijkm'], ageMs: 7 })],
      decode: decodeRollCall
    },
    {
      name: 'request of a lookup',
      covers: ['network:decodeLookupRequest'],
      seeds: [encodeLookupRequest({ peer: 'abcdef', hops: 3, followsTrail: true, tried: [7] })],
      decode: decodeLookupRequest
    },
    {
      name: 'response of a lookup',
      covers: ['network:decodeLookupResponse'],
      seeds: [encodeLookupResponse(['/ip4/192.0.2.7/tcp/4001'])],
      decode: decodeLookupResponse
    },
    {
      name: 'relay message',
      covers: ['network:decodeRelayMessage'],
      seeds: [
        encodeRelayMessage([
          [1, 1],
          [2, encodeRelayMessage([[1, toSeed('a peer id')]])]
        ])
      ],
      decode: decodeRelayMessage,
      // libp2p aborts a stream whose handler throws.
      mayThrow: thrown => thrown instanceof RangeError || messageOf(thrown).includes('unknown type')
    },
    {
      name: 'container',
      covers: ['network:decodeMessageContainer'],
      seeds: [...messages, encodeMessageContainer({}, [])],
      decode: decodeMessageContainer
    },
    {
      name: 'message about a bundle',
      covers: ['network:decodeBundleMessage', 'network:decodePiece'],
      seeds: [
        { ask: 'offer', bundle: network, chunks: [[1, 2]], takesDelta: true, bytes: 9 },
        { chunks: [[0, 3]], base: { bundle: network, chunks: [[2, 1]] }, complete: false, done: 1 }
      ].map(toSeed),
      decode: bytes => [
        ...[bundleRequestSchema, pieceOfferSchema, bundleCopyStatusSchema].map(schema =>
          decodeBundleMessage<unknown>(schema, bytes)
        ),
        decodePiece(Buffer.concat([bytes, Buffer.from('\n')]))
      ]
    },
    { name: 'sync message', covers: ['network:decodeSyncMessage'], seeds: messages, decode: decodeSyncMessage },
    {
      name: 'sync message with its length',
      covers: ['network:decodeSyncMessage'],
      seeds: messages.map(each => extractHeader(each)),
      seal: header => {
        const length = Buffer.alloc(4)
        length.writeUInt32BE(header.length)
        return Buffer.concat([length, header])
      },
      decode: decodeSyncMessage
    },
    {
      name: 'head message',
      covers: ['network:readTrustUpdateMessage'],
      seeds: [headMessage],
      decode: bytes => {
        const container = decodeMessageContainer(bytes)
        return container.verdict === 'accept' ? readTrustUpdateMessage(container.value) : container
      }
    },
    {
      name: 'frame of gossip',
      covers: ['network:createGossipFrameDecoder'],
      seeds: [createGossipFrameEncoder()(envelope)],
      decode: bytes => createGossipFrameDecoder(32_768)(bytes),
      mayThrow: thrown => thrown instanceof RangeError || (thrown instanceof Error && 'errno' in thrown)
    },
    {
      name: 'announcement envelope',
      covers: [
        'network:openAnnouncement',
        'network:parseAnnouncementEnvelope',
        'network:verifyAnnouncementEnvelope',
        'network:readStoredAnnouncement'
      ],
      seeds: [envelope, shortenEnvelope(envelope, envelope)].flatMap(each => [each, compress(each, Infinity)]),
      decode: bytes => opened(completeEnvelope(decompress(bytes, 32_768), () => envelope) ?? bytes)
    },
    {
      name: 'announcement envelope by its peer',
      covers: [
        'network:openAnnouncement',
        'network:parseAnnouncementEnvelope',
        'network:verifyAnnouncementEnvelope',
        'network:readStoredAnnouncement'
      ],
      seeds: [statement],
      seal: sealed,
      decode: opened
    },
    ...diskDecoders(heads)
  ]
}

function extractHeader(message: Uint8Array): Uint8Array {
  const header = Buffer.from(message)
    .subarray(4, 4 + Buffer.from(message).readUInt32BE(0))
    .toString()
  return toSeed(header.replace(/"parts":\[[\d,]*\]/, '"parts":[]'))
}

/** Decoders for the peer's own files, which a faulty disk or another program may have corrupted. */
function diskDecoders(heads: object): readonly Decoder[] {
  const key = 'trusted'
  const open = toSeed({
    seq: 1,
    at: '2026-01-31T12:00:00.000Z',
    event: 'trusted',
    role: 'targets',
    version: 2
  }).subarray(0, -1)
  const before = { hash: '0'.repeat(64) }
  const line = buildAuditLine(before.hash, open)
  const report = { type: 'stalled', silentMs: 10_000, frames: [{ function: 'insert', of: 'Set' }] }
  return [
    {
      name: 'stored record',
      covers: ['network:decodeStoredRecord'],
      seeds: [encodeStoredRecord(key, { heads: JSON.parse(JSON.stringify(heads)) as never }, deriveBytes('body'))],
      decode: bytes => decodeStoredRecord(key, bytes)
    },
    {
      name: 'stored record with its checksum',
      covers: ['network:decodeStoredRecord'],
      seeds: [Buffer.concat([Buffer.from([0, 0, 0, 7]), toSeed({ a: 1 }), deriveBytes('body')])],
      seal: rest => {
        const format = Buffer.from([0, 1])
        const sum = Buffer.alloc(4)
        sum.writeUInt32BE(crc32c(Buffer.from(key), format, rest))
        return Buffer.concat([format, sum, rest])
      },
      decode: bytes => decodeStoredRecord(key, bytes)
    },
    {
      name: 'audit line',
      covers: ['network:parseAuditLine'],
      seeds: [line],
      decode: bytes => parseAuditLine(before, Buffer.from(bytes))
    },
    {
      name: 'audit line with its hash',
      covers: ['network:parseAuditLine'],
      seeds: [open],
      seal: text => buildAuditLine(before.hash, text),
      decode: bytes => parseAuditLine(before, Buffer.from(bytes))
    },
    {
      name: "report of a host's watch",
      covers: ['host:parseWatchdogReport'],
      seeds: [toSeed(report), toSeed({ ...report, type: 'memory', usedMiB: 1, limitMiB: 2 })],
      decode: bytes => parseWatchdogReport(Buffer.from(bytes).toString())
    },
    {
      name: 'URL and token of an HTTP request',
      covers: ['gateway:parseRequestHead'],
      seeds: [toSeed('/notes/a%20b?tag=1&tag=2&instar-version=2\nBearer instar_secret')],
      decode(bytes) {
        const [url, authorization] = Buffer.from(bytes).toString('latin1').split('\n')
        const head = parseRequestHead({ method: 'GET', url, headers: { authorization } })
        return httpRequestToRouteArgument(buildRoutePathPattern('/notes/{id}'), head.url, undefined)
      },
      mayThrow: thrown => thrown instanceof CallError && thrown.code === 'InvalidInput'
    },
    {
      name: 'watched queries in tagged JSON',
      covers: ['gateway:parseWatchedQueries', 'simulator-runtime:parseTaggedJson'],
      seeds: [toSeed([{ method: 'list', args: ['$date:5', '$bytes:AP8=', { a: '$bigint:7' }], lastEventId: 'a' }])],
      decode: bytes => parseWatchedQueries(Buffer.from(bytes).toString()),
      mayThrow: thrown => thrown instanceof CallError && thrown.code === 'InvalidInput'
    },
    {
      name: 'problem JSON',
      covers: ['client:parseProblemJson'],
      seeds: [toSeed({ status: 410, code: 'Retired', detail: 'gone', executed: 'no', served: [2, 2] })],
      decode: bytes => parseProblemJson(Buffer.from(bytes).toString())?.detail
    },
    {
      name: 'fault words',
      covers: ['node:parseFaults'],
      seeds: [toSeed('kill:after:transforming@2,kill-host:after:command:3')],
      decode: bytes =>
        parseFaults(Buffer.from(bytes).toString(), { kill: () => false, print: () => undefined })?.hostDiesAfterCommand,
      mayThrow: thrown => thrown instanceof InstarError && thrown.code === 'BadInput'
    }
  ]
}

function buildAuditLine(before: string, open: Uint8Array): Buffer {
  const hash = createHash('sha256').update(before).update(open).digest('hex')
  return Buffer.concat([open, Buffer.from(`,"hash":"${hash}"}`)])
}
