import { hash } from 'node:crypto'
import { canonicalize } from '@tufjs/canonical-json'
import type { Json } from '@instar/formats'

export type JsonObject = { readonly [key: string]: Json }

/**
 * Encodes a value as TUF's canonical JSON (OLPC), for signing and hashing. For data from other peers, first use {@link validateJsonValues} to
 * check that the value has a unique canonical form.
 */
export function encodeCanonicalJson(value: Json): Uint8Array {
  return new Uint8Array(Buffer.from(canonicalize(value), 'utf8'))
}

export function hashCanonicalJson(value: Json): string {
  return nativeSha256Hex(encodeCanonicalJson(value))
}

/**
 * Computes sha-256 in hexadecimal. This is eight times as fast as the portable implementation in `@instar/formats`. The speed matters, because
 * any peer can send data that must be hashed.
 */
export function nativeSha256Hex(bytes: Uint8Array): string {
  return hash('sha256', bytes, 'hex')
}

/**
 * Returns why a value has no safe canonical form, or undefined if it has one. The caller must limit the depth of the value first. These
 * values are refused:
 * - Numbers that are not safe integers, because other tools would read them differently.
 * - Control characters, because the canonical form does not escape them. Line breaks in public keys are the only exception.
 * - Lone surrogates, because they are encoded like U+FFFD. Two different bodies would then have the same signature.
 */
export function validateJsonValues(value: Json): string | undefined {
  if (typeof value === 'string') return validateJsonString(value)
  if (typeof value === 'number') {
    return Number.isSafeInteger(value) && !Object.is(value, -0) ? undefined : 'a number is not a safe integer'
  }
  if (value === null || typeof value === 'boolean') return undefined
  if (isJsonArray(value)) {
    for (const each of value) {
      const problem = validateJsonValues(each)
      if (problem !== undefined) return problem
    }
    return undefined
  }
  for (const key of Object.keys(value)) {
    const problem = validateJsonString(key) ?? validateJsonValues(value[key] as Json)
    if (problem !== undefined) return problem
  }
  return undefined
}

const controlCharacter = /[\u0000-\u001f\u007f]/

/** Matches a PEM public key, the only string in a document that may contain line breaks. Such keys are never shown to users. */
const pemPublicKeyPattern = /^-----BEGIN PUBLIC KEY-----\n[A-Za-z0-9+/=\n]{1,2000}\n-----END PUBLIC KEY-----\n?$/

function validateJsonString(text: string): string | undefined {
  const printable = !controlCharacter.test(text) || pemPublicKeyPattern.test(text)
  return text.isWellFormed() && printable ? undefined : 'a text has a control character or half a surrogate pair'
}

export function isJsonArray(value: Json | undefined): value is readonly Json[] {
  return Array.isArray(value)
}

export function isJsonObject(value: Json | undefined): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** Reads an own property only, so that a document cannot access the prototype. Undefined if the value is not an object. */
export function jsonField(value: Json | undefined, name: string): Json | undefined {
  return isJsonObject(value) && Object.hasOwn(value, name) ? value[name] : undefined
}

export function asPositiveInteger(value: Json | undefined): number | undefined {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 1 ? value : undefined
}

const sha256HexPattern = /^[0-9a-f]{64}$/

export function asSha256Hex(value: Json | undefined): string | undefined {
  return typeof value === 'string' && sha256HexPattern.test(value) ? value : undefined
}
