// Creates networks and versions for tests, with the functions of the signer.

import { join } from 'node:path'
import {
  computeBundleId,
  sha256Hex,
  toCanonicalJson,
  type BundleManifest,
  type Descriptor,
  type Json
} from '@instar/formats'
import {
  type AdmissionChange,
  buildPublishableDocuments,
  createEmptyTrustState,
  createKeystore,
  createNetwork,
  createProposal,
  issueCertificate,
  type Keystore,
  type MetadataRole,
  openSigningLedger,
  refreshTimestamp,
  type Signer,
  signProposal,
  type TrustState,
  verifyTrustDocument
} from '@instar/signer/internal'
import { temporaryDirectory } from './peers.js'

export interface TestNetwork {
  readonly network: string
  /** All documents of version 1, in the order in which peers accept them. */
  readonly documents: readonly Uint8Array[]
  /** Signs the next version. Returns its documents in the order in which peers accept them, with the descriptor last. */
  readonly next: (more?: Partial<Descriptor>) => Promise<readonly Uint8Array[]>
  /** The directory of the keystore with the keys of all roles. */
  readonly keys: string
  /** Returns the trust state after all documents that were signed here. */
  readonly state: () => TrustState
  /** Signs the body of a document, by default with all keys of the role. */
  readonly sign: (
    role: MetadataRole,
    body: { readonly [field: string]: Json },
    signers?: readonly Signer[]
  ) => Promise<Uint8Array>
  /** Signs the next admission document. Earlier revocations and exclusions stay. */
  readonly admission: (change?: AdmissionChange) => Promise<Uint8Array>
  /** Issues a certificate for a peer with the admission key. By default, it is valid for 30 days from now. */
  readonly admit: (peer: string, more?: { lifeMs?: number; nowMs?: number; serial?: string }) => Promise<Uint8Array>
  readonly refresh: () => Promise<readonly Uint8Array[]>
  readonly pass: (ms: number) => void
}

/**
 * Creates a network with version 1.
 *
 * @param nowMs - the time of the creation. Default: now
 */
export async function makeNetwork(genesis: Partial<Descriptor> = {}, nowMs = Date.now()): Promise<TestNetwork> {
  const directory = await temporaryDirectory()
  const keystore = await createKeystore(join(directory, 'keys'), 'unencrypted')
  const created = await createNetwork({
    keystore,
    descriptor: network => ({ ...createDescriptor(network, 1, network), ...genesis }),
    nowMs
  })
  const documents = [...Object.values(created.documents), created.descriptor]
  let state = documents.reduce(applyDocument, createEmptyTrustState(created.network))
  let moments = 0
  const onlineKeys = { snapshot: firstKey(keystore, 'snapshot'), timestamp: firstKey(keystore, 'timestamp') }
  const sign: TestNetwork['sign'] = async (role, body, signers = keystore.keysFor(role)) => {
    const bytes = toCanonicalJson(body)
    const signatures = await Promise.all(
      signers.map(async signer => ({
        keyid: signer.key.keyId,
        sig: Buffer.from(await signer.sign(bytes)).toString('hex')
      }))
    )
    const sorted = signatures.sort((a, b) => (a.keyid < b.keyid ? -1 : 1))
    const document = toCanonicalJson({ signed: body, signatures: sorted })
    state = applyDocument(state, document)
    return document
  }
  return {
    network: created.network,
    documents,
    keys: keystore.directory,
    state: () => state,
    sign,
    async next(more = {}) {
      const base = state.named.run.at(-1)!
      const descriptor = { ...createDescriptor(created.network, base.version + 1, base.chainId), ...more }
      const momentMs = nowMs + ++moments * 1000
      const proposal = createProposal(
        'upgrade',
        { descriptor, manifests: [manifest] },
        { trusted: state, nowMs: momentMs }
      )
      const ledger = openSigningLedger(join(directory, 'ledger'))
      const signed = await signProposal(proposal, {
        trusted: state,
        signer: firstKey(keystore, 'targets'),
        ledger,
        nowMs: momentMs
      })
      const finished = await buildPublishableDocuments([signed], state, onlineKeys, momentMs)
      const all = [...finished.documents, finished.descriptor!]
      state = all.reduce(applyDocument, state)
      return all
    },
    async admission(change = {}) {
      const nextMs = nowMs + ++moments * 1000
      const { body } = createProposal('admission', change, { trusted: state, nowMs: nextMs })
      return sign('admission', body)
    },
    admit: (peer, more = {}) =>
      issueCertificate(
        { network: created.network, peer, class: 'IntSet', nowMs, lifeMs: 30 * 86_400_000, ...more },
        keystore.keysFor('admission')
      ),
    async refresh() {
      const { documents: fresh } = await refreshTimestamp(state, onlineKeys, nowMs + ++moments * 1000)
      state = fresh.reduce(applyDocument, state)
      return fresh
    },
    pass(ms) {
      moments += ms / 1000
    }
  }
}

const code = 'export default {}'
export const bundleFiles = new Map([['int-set.js', new TextEncoder().encode(code)]])
const digest = sha256Hex(code)
export const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'int-set.js', bytes: code.length, sha256: digest, chunks: [digest] }]
}

export function createDescriptor(network: string, version: number, previous: string): Descriptor {
  return {
    format: 1,
    network,
    version,
    previous,
    title: `Version ${version}`,
    notes: '',
    createdAt: '2026-01-01T00:00:00Z',
    runtime: '>=0.0.0',
    supersedes: [],
    classes: [
      {
        ...(version === 1 ? {} : { oldClass: 'IntSet', past: 'direct' as const, future: 'direct' as const }),
        newClass: 'IntSet',
        bundle: computeBundleId(manifest),
        entry: 'int-set.js',
        compatible: false,
        transform: 'none',
        state: 'managed',
        durability: 'os',
        back: 'none',
        schedule: { strategy: { type: 'eager' }, deadline: '2030-01-01T00:00:00Z', deadlineSpreadMs: 0 },
        probationMs: 0,
        stableMs: 0,
        retirement: { quietMs: 0 }
      }
    ]
  }
}

function applyDocument(state: TrustState, document: Uint8Array): TrustState {
  return verifyTrustDocument(state, document, Date.now()).state
}

function firstKey(keystore: Keystore, role: 'targets' | 'snapshot' | 'timestamp') {
  return keystore.keysFor(role)[0]!
}
