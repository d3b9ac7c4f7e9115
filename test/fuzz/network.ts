import { computeBundleId, descriptorHash, sha256Hex, type BundleManifest, type Descriptor } from '@instar/formats'
import {
  buildNextDescriptorHeader,
  buildPublishableDocuments,
  createCertificateFromInvitation,
  createEmptyTrustState,
  createHaltOrder,
  createInvitation,
  createNetwork,
  createProposal,
  encodeProposal,
  issueCertificate,
  type Keystore,
  type MetadataRole,
  metadataRoles,
  type Proposal,
  type Signer,
  signProposal,
  type TrustState,
  verifyTrustDocument
} from '@instar/signer/internal'
import { signDocument } from '../../packages/signer/dist/authoring/document-bodies.js'
import type { JsonObject } from '../../packages/signer/dist/metadata/canonical-json.js'
import { deriveBytes, deriveKeyPair } from './keys.js'

export const nowMs = Date.parse('2030-01-01T00:00:00Z')

const file = 'export default {}'
export const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'set.js', bytes: file.length, sha256: sha256Hex(file), chunks: [sha256Hex(file)] }]
}

export function createSampleDescriptor(place: { network: string; version: number; previous: string }): Descriptor {
  const { version } = place
  return {
    format: 1,
    ...place,
    title: `Version ${version}`,
    notes: 'what signers should know',
    createdAt: '2030-01-01T00:00:00Z',
    runtime: '>=0.0.0',
    supersedes: [],
    classes: [
      {
        ...(version === 1 ? {} : { oldClass: 'Set', past: 'direct' as const, future: 'direct' as const }),
        newClass: 'Set',
        bundle: computeBundleId(manifest),
        entry: 'set.js',
        compatible: false,
        transform: 'none',
        state: 'managed',
        durability: 'os',
        back: 'none',
        schedule: {
          strategy: { type: 'rolling', maxUnavailable: 1 },
          deadline: '2030-02-01T00:00:00Z',
          deadlineSpreadMs: 0
        },
        probationMs: 0,
        stableMs: 1000,
        retirement: { quietMs: 1000 }
      }
    ]
  }
}

/** A network for the fuzzer, with its keys and valid documents. */
export interface FuzzedNetwork {
  readonly network: string
  /** The trust state of a peer that has only the documents of version 1. */
  readonly state: TrustState
  /** The trust state of a peer that has all documents, including version 2, a halt, a revocation and a second root document. */
  readonly newest: TrustState
  readonly documents: readonly Uint8Array[]
  readonly descriptors: readonly Uint8Array[]
  /** The unsigned bodies of the documents that are newer than `state`. The fuzzer mutates and signs them, as a dishonest key holder could. */
  readonly nextBodies: readonly Uint8Array[]
  readonly proposals: readonly Uint8Array[]
  /** Two certificates: one is signed with the admission key, and one comes from an invitation. */
  readonly certificates: readonly Uint8Array[]
  readonly invitation: Uint8Array
  /** Signs the content of a certificate with the admission key. Returns undefined if it cannot be signed. */
  readonly admit: (body: Uint8Array) => Promise<Uint8Array | undefined>
  /** Signs the content of a document with the keys of its role. Returns undefined if it cannot be signed. */
  sign(body: Uint8Array): Promise<Uint8Array | undefined>
}

export async function createFuzzedNetwork(): Promise<FuzzedNetwork> {
  const keystore = memoryKeystore()
  const created = await createNetwork({
    keystore,
    nowMs,
    descriptor: network => createSampleDescriptor({ network, version: 1, previous: network })
  })
  const first = [...Object.values(created.documents), created.descriptor]
  const fed = (trusted: TrustState, document: Uint8Array): TrustState =>
    verifyTrustDocument(trusted, document, nowMs).state
  const state = first.reduce(fed, createEmptyTrustState(created.network))
  const proposals = await createSignedProposals(state, keystore)
  const online = { snapshot: firstSigner(keystore, 'snapshot'), timestamp: firstSigner(keystore, 'timestamp') }
  const finished = await buildPublishableDocuments(proposals, state, online, nowMs)
  const descriptors = finished.descriptor === undefined ? [] : [finished.descriptor]
  return {
    network: created.network,
    state,
    newest: [...finished.documents, ...descriptors].reduce(fed, state),
    documents: [...Object.values(created.documents), ...finished.documents],
    descriptors: [created.descriptor, ...descriptors],
    nextBodies: finished.documents.map(bodyOf),
    proposals: proposals.map(each => encodeProposal(each)),
    ...(await createAdmissionSamples(created.network, keystore)),
    admit: body => signCertificateBody(firstSigner(keystore, 'admission'), body),
    sign: body => signDocumentBody(keystore, body)
  }
}

const somePeer = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'

async function createAdmissionSamples(
  network: string,
  keystore: Keystore
): Promise<Pick<FuzzedNetwork, 'certificates' | 'invitation'>> {
  const terms = { network, class: 'Set', groups: ['north', 'south'], nowMs, lifeMs: 7 * 86_400_000 }
  const signers = keystore.keysFor('admission')
  const { bearer } = await createInvitation(terms, signers)
  return {
    certificates: [
      await issueCertificate({ ...terms, peer: somePeer }, signers),
      await createCertificateFromInvitation(bearer, { network, peer: somePeer, nowMs })
    ],
    invitation: bearer.document
  }
}

async function signCertificateBody(signer: Signer, body: Uint8Array): Promise<Uint8Array | undefined> {
  try {
    const signed = JSON.parse(Buffer.from(body).toString()) as JsonObject
    return await signDocument(signed, [signer])
  } catch {
    return undefined
  }
}

async function createSignedProposals(trusted: TrustState, keystore: Keystore): Promise<readonly Proposal[]> {
  const init = { trusted, nowMs }
  const order = createHaltOrder(trusted, { version: 1, order: 'halt', reason: 'it loses writes', nowMs })
  const descriptor = createSampleDescriptor(buildNextDescriptorHeader(trusted))
  const token = { name: 'shop', key: 'ab'.repeat(32), expires: '2030-01-01T00:00:00.000Z', methods: ['add'] }
  const revoke = [deriveBytes('a serial number').toString('hex', 0, 16)]
  const proposals: readonly Proposal[] = [
    createProposal('root', { roles: {}, decisions: [{ version: 2, keep: descriptorHash(descriptor) }] }, init),
    createProposal('upgrade', { descriptor, manifests: [manifest] }, init),
    createProposal('halt', { orders: [order] }, init),
    createProposal('admission', { revoke, tokens: [token], revokeTokens: ['old'] }, init)
  ]
  const ledger = { record: async () => {} }
  const signed = async (proposal: Proposal): Promise<Proposal> => {
    const role = proposal.kind === 'upgrade' ? 'targets' : proposal.kind
    return signProposal(proposal, { trusted, signer: firstSigner(keystore, role), ledger, nowMs })
  }
  return Promise.all(proposals.map(signed))
}

function bodyOf(document: Uint8Array): Uint8Array {
  const { signed } = JSON.parse(Buffer.from(document).toString()) as { signed: object }
  return Buffer.from(JSON.stringify(signed))
}

async function signDocumentBody(keystore: Keystore, body: Uint8Array): Promise<Uint8Array | undefined> {
  try {
    const signed = JSON.parse(Buffer.from(body).toString()) as JsonObject | null
    const { _type: type, instar } = (signed ?? {}) as { _type?: unknown; instar?: { role?: unknown } | null }
    // Halt and admission documents store their role in `instar.role`. All other documents use `_type`.
    const role = metadataRoles.find(each => each === (instar?.role ?? type)) ?? 'root'
    return await signDocument(signed ?? {}, keystore.keysFor(role))
  } catch {
    return undefined
  }
}

function firstSigner(keystore: Keystore, role: MetadataRole): Signer {
  return keystore.keysFor(role)[0] as Signer
}

function memoryKeystore(): Keystore {
  const keys = metadataRoles.map(role => {
    const signer = deriveKeyPair(role)
    return { role, key: signer.key, signer, protection: 'none' as const, file: 'memory' }
  })
  return {
    directory: 'memory',
    keys,
    keysFor: role => keys.filter(each => each.role === role).map(each => each.signer)
  }
}
