// A web page and a host each compute the fingerprint of their own copy of a contract. They can run different releases of Instar, so a new
// release must never change how fingerprints are computed.

import type { Contract } from '../contract/contract.js'
import { inspectContract } from '../definition/derive/shapes/inspect.js'
import {
  customConditionDescription,
  expandUnion,
  listShapesRecursively,
  normalisationDescription,
  type ValidatorShape
} from '../definition/derive/shapes/shape.js'

/** A recursive type is unrolled to this depth. */
const depthMax = 32
const hashDigits = 16
const fingerprints = new WeakMap<Contract, string>()

/**
 * Returns a fingerprint of a contract's methods and types. It consists of two hashes, with 32 hexadecimal digits in total. The first hash
 * ignores custom validation code such as `refine`, because a patch may add such code. The second hash includes it. The order of methods,
 * fields and options does not matter.
 */
export function fingerprintContract(contract: Contract): string {
  const fingerprint =
    fingerprints.get(contract) ??
    hashContract(contract, [customConditionDescription, normalisationDescription]) + hashContract(contract, [])
  fingerprints.set(contract, fingerprint)
  return fingerprint
}

/**
 * Returns the items whose contract has the fingerprint `wanted`. If there are none, returns the items whose contract differs from the
 * wanted contract only in custom validation code, such as `refine`.
 */
export function filterByFingerprint<T extends { readonly fingerprint?: string }>(
  all: readonly T[],
  wanted: string
): T[] {
  const exact = all.filter(each => each.fingerprint === wanted)
  return exact.length > 0 ? exact : all.filter(each => each.fingerprint?.startsWith(wanted.slice(0, hashDigits)))
}

/** Finds a method whose validator Instar cannot inspect. A change to such a validator would not change the contract's fingerprint. */
export function findMethodWithOpaqueSchema(
  contract: Contract
): { readonly name: string; readonly reason: string } | undefined {
  for (const [name, { input, output }] of Object.entries(inspectContract(contract)))
    for (const shape of listShapesRecursively(input, output))
      if (shape.kind === 'opaque') return { name, reason: shape.reason }
  return undefined
}

function hashContract(contract: Contract, ignoredRules: readonly string[]): string {
  const byDepth = new Map<ValidatorShape, string[]>()

  function hashShape(shape: ValidatorShape | undefined, depth = 0): string {
    if (shape === undefined || depth > depthMax) return ''
    const known = byDepth.get(shape) ?? []
    byDepth.set(shape, known)
    return (known[depth] ??= hashSet(expandUnion(shape).flatMap(each => describeOption(each, depth))))
  }

  function describeOption(shape: ValidatorShape, depth: number): unknown[][] {
    const { kind, min, max, rules = [] } = shape
    const kept = rules.filter(each => !ignoredRules.includes(each))
    if (kind === 'union' && (min ?? max ?? kept[0]) === undefined) return []
    return [[kind, min, max, kept.sort(), describeParts(shape, nested => hashShape(nested, depth + 1))]]
  }

  const methods = Object.entries(inspectContract(contract))
  return hashSet([
    contract.name,
    ...methods.map(([name, each]) => [name, each.kind, each.route, hashShape(each.input), hashShape(each.output)])
  ])
}

function describeParts(shape: ValidatorShape, hash: (nested: ValidatorShape | undefined) => string): unknown {
  if (shape.kind === 'list') return [...shape.items, shape.rest].map(hash)
  if (shape.kind !== 'object') return 'name' in shape && shape.name
  const fields = Object.entries(shape.fields).map(([name, field]) => [name, hash(field)])
  return [hashSet(fields), hash(shape.keys), hash(shape.rest)]
}

/**
 * Hashes a set of values with 64-bit FNV-1a. A cryptographic hash is not needed, because a forged fingerprint only selects a version, which
 * any caller may do anyway. Also, `crypto.subtle` is not available on pages without TLS.
 */
function hashSet(values: readonly unknown[]): string {
  const text = [...new Set(values.map(each => JSON.stringify(each)))].sort().join()
  let hash = 0xcbf29ce484222325n
  for (let at = 0; at < text.length; at++)
    hash = BigInt.asUintN(64, (hash ^ BigInt(text.charCodeAt(at))) * 0x100000001b3n)
  return hash.toString(16).padStart(hashDigits, '0')
}
