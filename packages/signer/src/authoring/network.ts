import { encodeDescriptor, InstarError, parseDescriptor, sha256Hex, type Descriptor, type Token } from '@instar/formats'
import type { Keystore } from '../keys/keystore.js'
import { hashCanonicalJson, type JsonObject } from '../metadata/canonical-json.js'
import { metadataRoles, type MetadataRole } from '../metadata/document.js'
import { defaultDocumentLifetimes } from '../metadata/expiry.js'
import { privateNetworkMarker } from '../metadata/root.js'
import { smallestFaultTolerantQuorum } from '../metadata/fault-tolerance.js'
import { createEmptyTrustState } from '../trust/state.js'
import {
  buildDelegatedRoleBody,
  buildDelegationsJson,
  buildRootBody,
  buildSnapshotBody,
  buildTargetsBody,
  buildTimestampBody,
  formatTufTime,
  signDocument,
  withSupportMembers,
  type RoleKeysInit
} from './document-bodies.js'
import { applyLocallySignedDocument } from './online-signing.js'
import { tokensTargetPath } from '../metadata/admission.js'

/** Options for a new network. */
export interface CreateNetworkInit {
  readonly keystore: Keystore
  /** Builds the descriptor of version 1 from the network id. */
  readonly descriptor: (network: string) => Descriptor
  readonly nowMs: number
  /**
   * How many keys of each role must sign. For root and targets, the default is the lowest threshold that tolerates one dishonest key
   * holder. If such a role has fewer than four keys, the default is a simple majority. The other roles default to 1.
   */
  readonly thresholds?: Partial<Record<MetadataRole, number>>
  /** A client token to list in the first admission document. */
  readonly token?: Token | undefined
  /** The ids of the network's first support members. */
  readonly support?: readonly string[]
  /**
   * Whether the network is private. In a private network, peers reveal nothing about members to non-members, and only designated support
   * members see the members' names. This setting can never be changed.
   */
  readonly isPrivate?: boolean
}

/** A new network: its id, and all documents of version 1. */
export interface CreatedNetwork {
  readonly network: string
  /** The trust documents, in the order in which peers accept them. */
  readonly documents: Readonly<Record<MetadataRole, Uint8Array>>
  /** The descriptor of version 1, as canonical JSON. Peers accept it only after the trust documents. */
  readonly descriptor: Uint8Array
}

/**
 * Creates the trust documents and the first version of a new network. Each key in the keystore becomes a key of its role.
 *
 * @throws InstarError KeyNotFound if a role has no key, BadInput if a threshold is too low or too high, or the descriptor is not valid
 */
export async function createNetwork(init: CreateNetworkInit): Promise<CreatedNetwork> {
  const { keystore, nowMs } = init
  const entries = metadataRoles.map(role => [role, collectRoleKeys(init, role)])
  const roles = Object.fromEntries(entries) as Record<MetadataRole, RoleKeysInit>
  const root = buildRootBody(1, roles, formatTufTime(nowMs + defaultDocumentLifetimes.rootMs))
  const rootSigned = init.isPrivate === true ? { ...root, instar: privateNetworkMarker } : root
  const network = hashCanonicalJson(rootSigned)
  const descriptor = encodeGenesis(init.descriptor(network), network)
  const genesis = [1, { hash: sha256Hex(descriptor), byteLength: descriptor.byteLength }] as const
  const sign = (role: MetadataRole, body: JsonObject) => signDocument(body, keystore.keysFor(role))
  const expires = (ms: number) => formatTufTime(nowMs + ms)
  const numbers = { targets: 1, halt: 1, admission: 1 }
  const tokens = init.token === undefined ? [] : [[tokensTargetPath, { format: 1, tokens: [init.token] }] as const]
  const admission = buildDelegatedRoleBody('admission', 1, tokens, expires(defaultDocumentLifetimes.admissionMs))
  const documents = {
    root: await sign('root', rootSigned),
    targets: await sign(
      'targets',
      buildTargetsBody(1, [genesis], expires(defaultDocumentLifetimes.targetsMs), buildDelegationsJson(roles))
    ),
    // Every snapshot must list a halt document and an admission document, even if they are empty.
    halt: await sign('halt', buildDelegatedRoleBody('halt', 1, [], expires(defaultDocumentLifetimes.haltMs))),
    admission: await sign('admission', withSupportMembers(admission, init.support ?? [])),
    snapshot: await sign('snapshot', buildSnapshotBody(1, numbers, expires(defaultDocumentLifetimes.snapshotMs))),
    timestamp: await sign('timestamp', buildTimestampBody(1, 1, expires(defaultDocumentLifetimes.timestampMs)))
  }
  const inOrder = [...Object.values(documents), descriptor]
  inOrder.reduce(
    (state, document) => applyLocallySignedDocument(state, document, nowMs),
    createEmptyTrustState(network)
  )
  return { network, documents, descriptor }
}

function collectRoleKeys({ keystore, thresholds = {} }: CreateNetworkInit, role: MetadataRole): RoleKeysInit {
  const keys = keystore.keysFor(role).map(each => each.key)
  if (keys.length === 0)
    throw new InstarError(
      'KeyNotFound',
      `The keystore ${keystore.directory} has no key for ${role}: a network needs one.`
    )
  const half = Math.floor(keys.length / 2)
  const sound = smallestFaultTolerantQuorum(keys.length)
  const offlineThreshold = sound.keys === keys.length ? sound.threshold : half + 1
  const threshold = thresholds[role] ?? (role === 'root' || role === 'targets' ? offlineThreshold : 1)
  // More than half of the authors must sign. Otherwise two separate groups of authors could sign two descriptors for one version (§5).
  const lowest = role === 'targets' ? half + 1 : 1
  if (!Number.isSafeInteger(threshold) || threshold < lowest || threshold > keys.length) {
    throw new InstarError(
      'BadInput',
      `A threshold of ${threshold} does not fit the ${keys.length} keys for ${role}: choose ${lowest} to ${keys.length}.`,
      { detail: { role, threshold, keys: keys.length } }
    )
  }
  return { keys, threshold }
}

function encodeGenesis(descriptor: Descriptor, network: string): Uint8Array {
  const bytes = encodeDescriptor(descriptor)
  const parsed = parseDescriptor(bytes)
  if (parsed.verdict === 'accept' && descriptor.version === 1 && descriptor.network === network) return bytes
  const problem = parsed.verdict === 'accept' ? 'it is not of version 1 of this network' : parsed.detail
  throw new InstarError('BadInput', `The genesis descriptor cannot be used: ${problem}`)
}
