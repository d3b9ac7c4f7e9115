import {
  accept,
  ignore,
  instarVersion,
  parseDescriptorOrOutline,
  reject,
  satisfiesInstarRequirement,
  sha256Hex,
  type Verdict
} from '@instar/formats'
import { jsonField, type JsonObject } from '../metadata/canonical-json.js'
import { findDescriptorMismatch } from './trust-queries.js'
import type { AcceptedDocument, StoredDescriptor, TrustState } from './state.js'

/**
 * Decides whether to trust an upgrade's descriptor, which has no signature of its own. Three conditions must hold (§6):
 * - A verified targets document lists the descriptor's hash for that version.
 * - Verified targets documents also list all lower versions.
 * - The descriptor links to the previous version.
 */
export function verifyDescriptor(state: TrustState, bytes: Uint8Array, shape: JsonObject): Verdict<AcceptedDocument> {
  const parsed = parseDescriptorOrOutline(bytes)
  if (parsed.verdict !== 'accept') return classifyUnreadableDescriptor(state, bytes, shape) ?? parsed
  const { network, version, previous, runtime, outlineOf } = parsed.value
  // If this release can read only part of a descriptor, the descriptor must declare that it requires a newer release of Instar. Otherwise refuse it.
  if (outlineOf !== undefined && satisfiesInstarRequirement(runtime, instarVersion))
    return (
      classifyUnreadableDescriptor(state, bytes, shape) ??
      reject('NotADescriptor', 'the descriptor has an unknown form')
    )
  if (network !== state.network) return reject('WrongNetwork', 'the descriptor belongs to another network')
  // Copy the bytes, because the caller's buffer can be part of a network frame and can be overwritten.
  const held = { version, previous, hash: sha256Hex(bytes), bytes: new Uint8Array(bytes) }
  const named = state.named.run.find(each => each.hash === held.hash)
  if (named === undefined) return ignore(...explainUnlistedDescriptor(state, held))
  const mismatch = findDescriptorMismatch(state, named, held)
  if (mismatch !== undefined)
    return ignore(mismatch, `the descriptor does not match the entry for version ${version} in the targets`)
  const info = { role: 'descriptor', version, hash: held.hash, as: 'trusted', expired: false } as const
  return accept({ info, next: withDescriptor(state, held) })
}

/**
 * Returns the verdict for a descriptor that this release cannot parse, or undefined if the bytes do not look like a descriptor. A newer
 * release of Instar may have written the descriptor, and the descriptor may arrive before the targets document that lists it (§16).
 */
function classifyUnreadableDescriptor(
  state: TrustState,
  bytes: Uint8Array,
  shape: JsonObject
): Verdict<never> | undefined {
  const hash = sha256Hex(bytes)
  const named = state.named.run.find(each => each.hash === hash)
  if (named !== undefined)
    return reject('BadMetadata', `the descriptor of version ${named.version} has an unknown form`)
  return jsonField(shape, 'network') === state.network && jsonField(shape, 'runtime') !== undefined
    ? ignore('NeedsNewerTrust', 'no trusted targets name this descriptor')
    : undefined
}

function explainUnlistedDescriptor(
  state: TrustState,
  { version, hash }: StoredDescriptor
): [code: string, detail: string] {
  const fork = state.named.forks.find(each => each.version === version)
  return fork?.hashes.includes(hash) === true
    ? ['Forked', `version ${version} is forked, and this peer saw another descriptor for it first`]
    : ['NeedsNewerTrust', `no trusted targets name this descriptor as version ${version}`]
}

function withDescriptor(state: TrustState, held: StoredDescriptor): TrustState {
  return Object.freeze({ ...state, descriptors: new Map(state.descriptors).set(held.hash, held) })
}

/**
 * Restores an upgrade descriptor from the peer's store, even if no trusted targets document lists it. An unlisted descriptor has no effect,
 * but is worth keeping: after the authors' keys are rotated, the next targets document may list it again.
 */
export function restoreDescriptor(state: TrustState, bytes: Uint8Array): TrustState {
  const parsed = parseDescriptorOrOutline(bytes)
  if (parsed.verdict !== 'accept' || parsed.value.network !== state.network) return state
  const { version, previous } = parsed.value
  return withDescriptor(state, { version, previous, hash: sha256Hex(bytes), bytes: new Uint8Array(bytes) })
}
