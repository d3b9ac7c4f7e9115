import {
  crc32c,
  decodeJournal,
  encodeAnnouncement,
  encodeBundleManifest,
  encodeDescriptor,
  encodeJournalRecord,
  encodeTicket,
  fromHex,
  InstarError,
  parseAnnouncement,
  parseAssetIndex,
  parseBoundedJson,
  parseBundleManifest,
  parseDescriptor,
  parseDescriptorOrOutline,
  parseImageTree,
  parseScheduleDecision,
  parseTicket,
  sha256Hex,
  type Announcement
} from '@instar/formats'
import { encodeBase58 } from '../base58.js'
import { toSeed, type Decoder } from '../decoder.js'
import { createSampleDescriptor, manifest, type FuzzedNetwork } from '../network.js'

export const sampleAnnouncement = (network: string, peer: string): Announcement => ({
  format: 1,
  network,
  peer,
  class: 'Set',
  groups: ['north'],
  labels: { region: 'eu' },
  load: 30,
  epoch: 3,
  seq: 7,
  run: {
    id: '0123456789abcdef',
    startedMs: 1_800_000_000_000,
    chosen: 1,
    refusesCommands: false,
    other: 'fedcba9876543210'
  },
  running: { version: 1, chainId: '0123456789abcdef' },
  floor: 1,
  served: [1, 2],
  versions: [
    {
      version: 2,
      chainId: '0123456789abcdef',
      phase: 'waiting',
      reason: 'waits',
      wait: { kind: 'peers', untilMs: 1_800_000_000_000, for: [peer] }
    }
  ],
  newest: 2,
  instar: '0.0.0'
})

const peer = '12D3KooWDATEx5tv4wGsV8cocBhca2SD5vUE8WqFzTmoSZoG1tE1'
const limits = { bytesMax: 64 * 1024, depthMax: 10, itemsMax: 2000 }
const addresses = ['/ip4/127.0.0.1/tcp/4101/p2p/' + peer, '/dns4/example.org/tcp/443']

export function coreDecoders({ network }: FuzzedNetwork): readonly Decoder[] {
  const descriptors = [1, 2].map(version =>
    encodeDescriptor(createSampleDescriptor({ network, version, previous: network }))
  )
  const statement = encodeAnnouncement(sampleAnnouncement(network, peer))
  const json = [
    ...descriptors,
    statement,
    encodeBundleManifest(manifest),
    toSeed([1, [2, { a: 'b' }], null, true, 'é'])
  ]
  const records = [
    { seq: 1, format: 1, type: 'started', body: { epoch: 1 } },
    { seq: 2, format: 1, type: 'phase', body: { version: 2, phase: 'trial', list: [1, 'two', null] } }
  ].map(record => encodeJournalRecord(record))
  return [
    {
      name: 'bounded JSON',
      covers: ['formats:parseBoundedJson'],
      seeds: json,
      decode: bytes => parseBoundedJson(bytes, limits)
    },
    { name: 'descriptor', covers: ['formats:parseDescriptor'], seeds: descriptors, decode: parseDescriptor },
    {
      name: 'outline',
      covers: ['formats:parseDescriptorOrOutline'],
      seeds: descriptors,
      decode: parseDescriptorOrOutline
    },
    {
      name: 'manifest',
      covers: ['formats:parseBundleManifest'],
      seeds: [encodeBundleManifest(manifest)],
      decode: bytes => parseBundleManifest(bytes)
    },
    {
      name: 'index of assets',
      covers: ['formats:parseAssetIndex'],
      seeds: [toSeed({ id: 'a'.repeat(20), source: 'public', files: [{ path: '/a/b.js', sha256: 'b'.repeat(64) }] })],
      decode: parseAssetIndex
    },
    {
      name: 'tree of an image',
      covers: ['formats:parseImageTree'],
      seeds: [
        toSeed([
          { kind: 'folder', path: 'bin', mode: 0o755 },
          { kind: 'file', path: 'bin/a', mode: 0o755, mtime: 1, packed: [manifest.files[0]!.path, 0, 1] },
          { kind: 'hardlink', path: 'bin/b', target: 'bin/a' },
          { kind: 'symlink', path: 'sbin', target: '/bin' }
        ])
      ],
      decode: bytes => parseImageTree(bytes, manifest)
    },
    { name: 'announcement', covers: ['formats:parseAnnouncement'], seeds: [statement], decode: parseAnnouncement },
    {
      name: 'answer of a scheduling function',
      covers: ['formats:parseScheduleDecision'],
      seeds: [
        toSeed({ decision: 'wait', kind: 'peers', reason: 'waits', waitsFor: [peer], untilMs: 5, lookAgainMs: 9 })
      ],
      decode: parseScheduleDecision
    },
    {
      name: 'ticket',
      covers: ['formats:parseTicket'],
      seeds: [toSeed(encodeTicket({ network, addresses }))],
      decode: bytes => parseTicket(Buffer.from(bytes).toString()),
      mayThrow: isBadTicket
    },
    {
      name: 'ticket with its checksum',
      covers: ['formats:parseTicket'],
      seeds: [toSeed({ addresses, network }), toSeed({ addresses, network, token: `instar_${'A'.repeat(43)}` })],
      seal: body => {
        const whole = Buffer.concat([body, fromHex(sha256Hex(body)).subarray(0, 4)])
        // Skip long inputs, because base58 encodes them very slowly.
        return body.length > 1024 ? undefined : Buffer.from(`instar1${encodeBase58(whole)}`)
      },
      decode: bytes => parseTicket(Buffer.from(bytes).toString()),
      mayThrow: isBadTicket
    },
    {
      name: 'journal',
      covers: ['formats:decodeJournal'],
      seeds: [Buffer.concat(records), Buffer.concat([...records, Buffer.alloc(700)])],
      decode: decodeJournal
    },
    {
      name: 'journal with its checksums',
      covers: ['formats:decodeJournal'],
      seeds: [toSeed('started{"epoch":1}'), toSeed('phase{"version":2,"list":[1,"two",null]}')],
      seal: sealRecord,
      decode: decodeJournal
    }
  ]
}

function isBadTicket(thrown: unknown): boolean {
  return thrown instanceof InstarError && thrown.code === 'BadTicket'
}

function sealRecord(payload: Uint8Array): Uint8Array {
  const header = Buffer.alloc(24)
  header.writeUInt32BE(payload.length, 0)
  header.writeUInt32BE(crc32c(payload), 4)
  header.writeBigUInt64BE(1n, 8)
  header.writeUInt16BE(1, 16)
  header.writeUInt16BE(payload.indexOf(0x7b) & 0xffff, 18)
  header.writeUInt32BE(crc32c(header.subarray(0, 20)), 20)
  return Buffer.concat([header, payload])
}
