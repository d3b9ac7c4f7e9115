import { InstarError } from '@instar/formats'
import {
  createEmptyTrustState,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  encodeExportedKey,
  explainTrust,
  forkDecisionsOf,
  listDocumentsToStore,
  listMissingDescriptors,
  listTrustedUpgrades,
  listUnresolvedForks,
  parseCertificate,
  parseExportedKey,
  parseInvitation,
  parseProposal,
  parseTrustHeads,
  restoreTrustState,
  summariseTrustHeads,
  trustFreshUntilMs,
  type TrustState,
  verifyCurrentCertificate,
  verifyTrustDocument
} from '@instar/signer/internal'
import { buildTrustUpdateMessage } from '../../../packages/network/dist/overlay/head-message.js'
import { encodeKeyFile, parseKeyFile, type PrivateKeySection } from '../../../packages/signer/dist/keys/key-file.js'
import { parseSigningLedger } from '../../../packages/signer/dist/keys/ledger.js'
import { createAdmissionPage, readAdmissionPage } from '../../../packages/signer/dist/metadata/admission-page.js'
import { toKeyJson, readKeyJson } from '../../../packages/signer/dist/metadata/public-key.js'
import { hashCanonicalJson, validateJsonValues } from '../../../packages/signer/dist/metadata/canonical-json.js'
import { parseTrustDocumentJson } from '../../../packages/signer/dist/metadata/document.js'
import { toSeed, type Decoder } from '../decoder.js'
import { deriveBytes, deriveEcdsaKeyPair, deriveKeyPair } from '../keys.js'
import { nowMs, type FuzzedNetwork } from '../network.js'

export function signerDecoders(net: FuzzedNetwork): readonly Decoder[] {
  const { state, newest, nextBodies, network } = net
  const documents = [...net.documents, ...net.descriptors]
  const isBadInput = (thrown: unknown) => thrown instanceof InstarError && thrown.code === 'BadInput'
  /** Verifies the document against three trust states: empty, outdated and up to date. */
  const judged = (bytes: Uint8Array) =>
    [createEmptyTrustState(network), state, newest].map(each => verifyTrustDocument(each, bytes, nowMs).verdict)
  const isRead = (verdicts: unknown) =>
    (verdicts as ReturnType<typeof judged>).some(each => each.verdict === 'accept' || each.code === 'Known')
  return [
    { name: 'trust document', covers: trustReaders, seeds: documents, decode: judged, isRead },
    {
      name: 'trust document by its holders',
      covers: trustReaders,
      seeds: nextBodies,
      seal: body => net.sign(body),
      decode: judged,
      isRead
    },
    {
      // Even a malicious document with valid signatures must not crash the peer or block later documents.
      name: 'trusted state after a document by its holders',
      covers: [],
      seeds: nextBodies,
      seal: body => net.sign(body),
      decode: bytes => exerciseTrustState(verifyTrustDocument(state, bytes, nowMs).state, network, documents),
      isSlow: true
    },
    {
      name: 'heads',
      covers: ['signer:parseTrustHeads'],
      seeds: [toSeed(summariseTrustHeads(state)), toSeed(summariseTrustHeads(createEmptyTrustState(network)))],
      decode: bytes => parseTrustHeads(tryParseJson(bytes))
    },
    {
      name: 'trust documents on disk',
      covers: [],
      seeds: documents,
      decode: bytes => restoreTrustState(network, [bytes]).roots.length
    },
    {
      name: 'proposal',
      covers: ['signer:parseProposal'],
      seeds: net.proposals,
      decode: parseProposal,
      mayThrow: isBadInput
    },
    pageDecoder(state),
    ...admissionDecoders(net),
    ...keyDecoders(isBadInput)
  ]
}

function pageDecoder(state: TrustState): Decoder {
  return {
    name: 'page of the admission document',
    covers: ['signer:readAdmissionPage', 'signer:verifyAdmissionPage'],
    seeds: [createAdmissionPage(['a'.repeat(32), { peer: 'A'.repeat(52), upToEpoch: 3 }], ['b'.repeat(64)]).bytes],
    decode: bytes => {
      verifyTrustDocument(state, bytes, nowMs)
      const shape = parseTrustDocumentJson(bytes)
      return shape.verdict === 'accept' ? readAdmissionPage(bytes, shape.value) : shape
    }
  }
}

/** Calls every function that derives data from the trust state. None of them may throw, whichever documents were accepted. */
function exerciseTrustState(state: TrustState, network: string, documents: readonly Uint8Array[]): unknown {
  const later = documents.reduce((each, document) => verifyTrustDocument(each, document, nowMs).state, state)
  for (const each of [state, later]) {
    explainTrust(each, nowMs)
    effectiveAdmissionRules(each)
    forkDecisionsOf(each)
    buildTrustUpdateMessage(each)
    listUnresolvedForks(each)
    trustFreshUntilMs(each)
    effectiveHaltOrders(each)
    listMissingDescriptors(each)
    listTrustedUpgrades(each)
    const stored = listDocumentsToStore(each).map(({ bytes }) => bytes)
    const [held, again] = [summariseTrustHeads(each), summariseTrustHeads(restoreTrustState(network, stored))].map(
      heads => JSON.stringify(heads)
    )
    if (held !== again) throw new Error(`after a restart, the heads are ${String(again)} instead of ${String(held)}`)
  }
  return summariseTrustHeads(later)
}

const trustReaders = [
  'parseTrustDocumentJson',
  'parseEnvelope',
  'parseSignatures',
  'readDocumentContent',
  'readRootMetadata',
  'readRootKeys',
  'readRoleKeys',
  'readTargetsMetadata',
  'readSnapshotMetadata',
  'readTimestampMetadata',
  'readAdmissionMetadata',
  'readEmbeddedTargetValues',
  'parseTargetValue',
  'readHaltMetadata',
  'readKeyTable',
  'readTargetTable',
  'readTargetEntry',
  'readVersionFromTargetPath',
  'readKeyJson',
  'verifyRootDocument',
  'verifyRoleDocument',
  'verifyDescriptor',
  'verifyTrustDocument',
  'verifySignatureThreshold',
  'verifyEd25519'
].map(name => `signer:${name}`)

/** Decoders for certificates (sent by peers and operators) and for invitations. */
function admissionDecoders({
  state,
  newest,
  network,
  certificates,
  invitation,
  admit
}: FuzzedNetwork): readonly Decoder[] {
  const judged = (bytes: Uint8Array) =>
    [createEmptyTrustState(network), state, newest].map(each => verifyCurrentCertificate(each, bytes, nowMs).verdict)
  const isRead = (verdicts: unknown) => (verdicts as readonly string[]).includes('accept')
  const bodies = certificates.slice(0, 1).map(bytes => {
    const { signed } = JSON.parse(Buffer.from(bytes).toString()) as { signed: object }
    return toSeed(signed)
  })
  return [
    {
      name: 'certificate',
      covers: [
        'verifyCurrentCertificate',
        'verifyCertificate',
        'verifyAdmissionSignatures',
        'verifyCachedInvitationSignatures',
        'readCertificate',
        'readAdmissionEnvelope',
        'readInvitation',
        'readCachedInvitationEnvelope',
        'parseBoundedCertificate'
      ].map(name => `signer:${name}`),
      seeds: certificates,
      decode: judged,
      isRead
    },
    {
      name: 'certificate by its holders',
      covers: [],
      seeds: bodies,
      seal: body => admit(body),
      decode: judged,
      isRead
    },
    {
      name: 'certificate that is handed in',
      covers: ['signer:parseCertificate'],
      seeds: certificates,
      decode: bytes => parseCertificate(bytes, network),
      mayThrow: thrown => thrown instanceof InstarError && ['BadInput', 'WrongNetwork'].includes(thrown.code)
    },
    {
      name: 'invitation of a ticket',
      covers: ['signer:parseInvitation'],
      seeds: [invitation],
      decode: bytes => parseInvitation(bytes, network)
    }
  ]
}

function keyDecoders(isBadInput: (thrown: unknown) => boolean): readonly Decoder[] {
  const pairs = [deriveKeyPair('own'), deriveEcdsaKeyPair('own')]
  const [{ key }] = pairs as [(typeof pairs)[0]]
  const parts: readonly PrivateKeySection[] = [
    { protection: 'none', pkcs8: pairs[0]?.exportPrivate() ?? '' },
    { protection: 'command', command: ['./sign', '--slot', '2'], timeoutMs: 60_000 },
    { protection: 'elsewhere' },
    {
      protection: 'passphrase',
      kdf: { name: 'scrypt', logN: 17, r: 8, p: 1, salt: deriveBytes('salt').toString('hex') },
      cipher: {
        name: 'aes-256-gcm',
        nonce: deriveBytes('nonce').toString('hex', 0, 12),
        tag: deriveBytes('tag').toString('hex', 0, 16)
      },
      data: deriveBytes('private').toString('hex')
    }
  ]
  const line = { format: 1, network: 'n', keyId: key.keyId, kind: 'upgrade', number: 2, hash: 'a', atMs: 0 }
  return [
    {
      name: 'public key in metadata',
      covers: ['signer:readKeyJson'],
      seeds: pairs.map(each => toSeed(toKeyJson(each.key))),
      // Compute the key id from the changed key. Otherwise, the decoder would refuse every changed key because of its id.
      decode: bytes => {
        // Validate the JSON's nesting depth and values first, as a peer does before it reads a key.
        const json = parseTrustDocumentJson(bytes)
        if (json.verdict !== 'accept' || validateJsonValues(json.value) !== undefined) return json
        return readKeyJson(hashCanonicalJson(json.value), json.value)
      },
      mayThrow: thrown => thrown instanceof TypeError && /key/.test(thrown.message)
    },
    {
      name: 'exported key',
      covers: ['signer:parseExportedKey'],
      seeds: pairs.map(each => toSeed(encodeExportedKey({ role: 'targets', key: each.key }))),
      decode: bytes => parseExportedKey(Buffer.from(bytes).toString()),
      mayThrow: isBadInput
    },
    {
      name: 'key file',
      covers: ['signer:parseKeyFile'],
      seeds: parts.map(part => toSeed(encodeKeyFile('targets', key, part))),
      decode: bytes => parseKeyFile(Buffer.from(bytes).toString(), 'a file', async () => Buffer.alloc(0)),
      mayThrow: isBadInput
    },
    {
      name: 'ledger',
      covers: ['signer:parseSigningLedger', 'signer:parseLedgerLines'],
      seeds: [toSeed(`${JSON.stringify(line)}\n${JSON.stringify({ ...line, number: 3 })}\n{"torn`)],
      decode: bytes => parseSigningLedger(Buffer.from(bytes).toString(), 'a file'),
      mayThrow: isBadInput
    }
  ]
}

function tryParseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(bytes).toString())
  } catch {
    return undefined
  }
}
