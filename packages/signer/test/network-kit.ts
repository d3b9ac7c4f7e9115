import * as fc from 'fast-check'
import {
  computeBundleId,
  encodeDescriptor,
  sha256Hex,
  type BundleManifest,
  type ClassUpgrade,
  type Descriptor,
  type Json
} from '@instar/formats'
import {
  buildDelegatedRoleBody,
  buildDelegationsJson,
  buildRootBody,
  buildSnapshotBody,
  buildTargetsBody,
  buildTimestampBody,
  formatTufTime,
  signDocument,
  type SnapshotDocumentNumbers
} from '../src/authoring/document-bodies.js'
import type { JsonObject } from '../src/metadata/canonical-json.js'
import {
  isDelegatedRole,
  metadataRoles,
  type DelegatedRole,
  type MetadataRole,
  type TopLevelRole
} from '../src/metadata/document.js'
import { type HaltOrder, haltTargetPath } from '../src/metadata/halt.js'
import {
  buildNextDescriptorHeader,
  createEmptyTrustState,
  createKeyPair,
  createNetwork,
  verifyTrustDocument,
  type CreatedNetwork,
  type Keystore,
  type SignatureScheme,
  type Signer,
  type SigningLedger,
  type TrustState,
  type TrustStateEvent
} from '../src/internal.js'

export const nowMs = Date.parse('2030-01-01T00:00:00Z')
export const dayMs = 86_400_000

/** All test networks share the same halt and admission keys, so that test helpers can list these keys in any targets document. */
const sharedSigners: Readonly<Record<DelegatedRole, Signer[]>> = { halt: [], admission: [] }
const sharedSigner = (role: DelegatedRole, i = 0): Signer => (sharedSigners[role][i] ??= createKeyPair())

export function memoryKeystore(counts: Partial<Record<MetadataRole, number>> = {}, scheme?: SignatureScheme): Keystore {
  const keys = metadataRoles.flatMap(role =>
    Array.from({ length: counts[role] ?? 1 }, (_, i) => {
      const signer = scheme === undefined && isDelegatedRole(role) ? sharedSigner(role, i) : createKeyPair(scheme)
      return { role, key: signer.key, signer, protection: 'none' as const, file: 'memory' }
    })
  )
  return {
    directory: 'memory',
    keys,
    keysFor: role => keys.filter(each => each.role === role).map(each => each.signer)
  }
}

export const manifest: BundleManifest = {
  format: 1,
  files: [{ path: 'set.js', bytes: 3, sha256: sha256Hex('abc'), chunks: [sha256Hex('abc')] }]
}

const classUpgrade: ClassUpgrade = {
  newClass: 'Set1',
  bundle: computeBundleId(manifest),
  entry: 'set.js',
  compatible: false,
  transform: 'none',
  state: 'managed',
  durability: 'os',
  back: 'none',
  schedule: { strategy: { type: 'eager' }, deadline: '2030-02-01T00:00:00Z', deadlineSpreadMs: 600_000 },
  probationMs: 0,
  stableMs: 1000,
  retirement: { quietMs: dayMs }
}

export function descriptorAt(
  place: { network: string; version: number; previous: string },
  title = 'a set'
): Descriptor {
  const { version } = place
  const upgrade: ClassUpgrade =
    version === 1 ? classUpgrade : { ...classUpgrade, oldClass: `Set${version - 1}`, newClass: `Set${version}` }
  return {
    format: 1,
    ...place,
    title,
    notes: '',
    createdAt: '2030-01-01T00:00:00Z',
    runtime: '>=0.1.0',
    supersedes: [],
    classes: [upgrade]
  }
}

/** A network with all its private keys, for tests that attack it. */
export interface TestNetwork {
  readonly keystore: Keystore
  readonly created: CreatedNetwork
  readonly network: string
  /** The trust state with all documents of version 1. */
  readonly state: TrustState
  key(role: MetadataRole, index?: number): Signer
}

export async function createTestNetwork(
  counts: Partial<Record<MetadataRole, number>> = {},
  scheme?: SignatureScheme,
  thresholds: Partial<Record<MetadataRole, number>> = {}
): Promise<TestNetwork> {
  const keystore = memoryKeystore(counts, scheme)
  const created = await createNetwork({
    keystore,
    nowMs,
    thresholds,
    descriptor: network => descriptorAt({ network, version: 1, previous: network })
  })
  const state = applyDocuments(createEmptyTrustState(created.network), [
    ...Object.values(created.documents),
    created.descriptor
  ])
  return {
    keystore,
    created,
    network: created.network,
    state,
    key: (role, index = 0) => keystore.keysFor(role)[index]!
  }
}

/** Applies documents to a trust state in order, ignoring the verdicts, and returns the final state. */
export function applyDocuments(state: TrustState, documents: readonly Uint8Array[]): TrustState {
  return documents.reduce((each, document) => verifyTrustDocument(each, document, nowMs).state, state)
}

/** Verifies a document, and returns the verdict and its code as a short text, such as `accept`, `ignore Known` or `reject TooLarge`. */
export function formatVerdict(state: TrustState, document: Uint8Array): string {
  const { verdict } = verifyTrustDocument(state, document, nowMs)
  return verdict.verdict === 'accept' ? 'accept' : `${verdict.verdict} ${verdict.code}`
}

export function collectTrustFacts(state: TrustState, document: Uint8Array): readonly TrustStateEvent[] {
  return verifyTrustDocument(state, document, nowMs).facts
}

export const expiresAfter = (ms: number): string => formatTufTime(nowMs + ms)

export function toTargetEntry(descriptor: Uint8Array): { hash: string; byteLength: number } {
  return { hash: sha256Hex(descriptor), byteLength: descriptor.byteLength }
}

/**
 * Signs a targets document that lists the descriptors as versions 1, 2 and so on. An undefined descriptor leaves a gap. By default, the
 * document lists the initial halt and admission keys.
 */
export function signTargets(
  revision: number,
  descriptors: readonly (Uint8Array | undefined)[],
  signers: readonly Signer[],
  expires = expiresAfter(365 * dayMs),
  delegations = buildDelegations({})
): Promise<Uint8Array> {
  const entries = descriptors.flatMap((each, i) => (each === undefined ? [] : [[i + 1, toTargetEntry(each)] as const]))
  return signDocument(buildTargetsBody(revision, entries, expires, delegations), signers)
}

/** Signs a snapshot for the targets document with the given number. The halt and admission document numbers default to 1. */
export function signSnapshot(
  version: number,
  numbers: number | Partial<SnapshotDocumentNumbers>,
  signer: Signer,
  ms = 365 * dayMs
): Promise<Uint8Array> {
  const first = { targets: 1, halt: 1, admission: 1 }
  const named = { ...first, ...(typeof numbers === 'number' ? { targets: numbers } : numbers) }
  return signDocument(buildSnapshotBody(version, named, expiresAfter(ms)), [signer])
}

export function signTimestamp(version: number, snapshot: number, signer: Signer, ms = 7 * dayMs): Promise<Uint8Array> {
  return signDocument(buildTimestampBody(version, snapshot, expiresAfter(ms)), [signer])
}

/** Builds the unsigned body of a root document that assigns the given keys to each role. Thresholds default to 1. */
export function buildRootWithSigners(
  version: number,
  keys: Readonly<Record<TopLevelRole, readonly Signer[]>>,
  thresholds: Partial<Record<MetadataRole, number>> = {}
): JsonObject {
  const of = (role: TopLevelRole) => ({ keys: keys[role].map(each => each.key), threshold: thresholds[role] ?? 1 })
  const roles = { root: of('root'), targets: of('targets'), snapshot: of('snapshot'), timestamp: of('timestamp') }
  return buildRootBody(version, roles, expiresAfter(1000 * dayMs))
}

export function signersByRole({ keystore }: TestNetwork): Record<MetadataRole, readonly Signer[]> {
  return Object.fromEntries(metadataRoles.map(role => [role, keystore.keysFor(role)])) as Record<
    MetadataRole,
    readonly Signer[]
  >
}

/**
 * Builds the part of a targets document that lists the halt and admission keys. Thresholds default to 1, and an omitted role gets the
 * shared test key.
 */
export function buildDelegations(
  keys: Readonly<Partial<Record<DelegatedRole, readonly Signer[]>>>,
  thresholds: Partial<Record<DelegatedRole, number>> = {}
): JsonObject {
  const of = (role: DelegatedRole) => ({
    keys: (keys[role] ?? [sharedSigner(role)]).map(each => each.key),
    threshold: thresholds[role] ?? 1
  })
  return buildDelegationsJson({ halt: of('halt'), admission: of('admission') })
}

/**
 * Creates a halt or resume order for a version. If the version is unknown, the order refers to the hash of an unrelated upgrade history.
 */
export function createTestHaltOrder(state: TrustState, version: number, more: Partial<HaltOrder> = {}): HaltOrder {
  const chainId = state.named.run[version - 1]?.chainId ?? 'ab'.repeat(32)
  const at = '2030-01-01T00:00:00Z'
  return { format: 1, version, chainId, order: 'halt', unload: false, reason: 'it hurts', at, ...more }
}

export function signHalt(
  number: number,
  orders: readonly HaltOrder[],
  signers: readonly Signer[],
  expires = expiresAfter(365 * dayMs)
): Promise<Uint8Array> {
  const values = orders.map(order => [haltTargetPath(order.version), { ...order }] as const)
  return signDocument(buildDelegatedRoleBody('halt', number, values, expires), signers)
}

export function signAdmission(
  number: number,
  signers: readonly Signer[],
  values: readonly (readonly [path: string, value: JsonObject])[] = [],
  expires = expiresAfter(365 * dayMs)
): Promise<Uint8Array> {
  return signDocument(buildDelegatedRoleBody('admission', number, values, expires), signers)
}

export function nextDescriptor(state: TrustState, title?: string): Uint8Array {
  return encodeDescriptor(descriptorAt(buildNextDescriptorHeader(state), title))
}

/** Changes a signed document without signing it again. */
export function tamper(
  document: Uint8Array,
  change: (parsed: { signed: Record<string, Json>; signatures: Json[] }) => void
): Uint8Array {
  const parsed = JSON.parse(Buffer.from(document).toString()) as { signed: Record<string, Json>; signatures: Json[] }
  change(parsed)
  return Buffer.from(JSON.stringify(parsed))
}

export function memoryLedger(): Pick<SigningLedger, 'record'> {
  return { record: async () => {} }
}

/** Applies documents to a trust state repeatedly until nothing changes, so that documents that arrive too early are retried. */
export function applyUntilStable(state: TrustState, documents: readonly Uint8Array[]): TrustState {
  for (let round = 0; round < 20; round++) {
    const next = applyDocuments(state, documents)
    if (next === state) return state
    state = next
  }
  throw new Error('it does not settle')
}

/** Generates a list that contains every index below `length`, in random order and with repetitions. */
export const arbitraryDeliveryOrder = (length: number) => {
  const indices = Array.from({ length }, (_, i) => i)
  const duplicates = fc.array(fc.nat(length - 1), { maxLength: 5 })
  return fc
    .tuple(fc.shuffledSubarray(indices, { minLength: length }), duplicates)
    .map(([order, again]) => [...order, ...again])
}

/** Creates distinct strings with the format and the length of peer ids. */
export function createPeerIds(count: number, from = 0): string[] {
  return Array.from(
    { length: count },
    (_, i) =>
      `12D3KooW${String(from + i)
        .padStart(44, '0')
        .replaceAll('0', 'z')}`
  )
}
