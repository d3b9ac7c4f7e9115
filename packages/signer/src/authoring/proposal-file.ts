import { InstarError, messageOf, parseBoundedJson, type Json, type Verdict } from '@instar/core'
import { digestText, field, flawOfValues, isArray, isObject, type JsonObject } from '../metadata/canonical.js'
import { parseSignatures, signaturesMax, type Signature } from '../metadata/document.js'
import { kinds } from './kinds/table.js'
import type { Base, DiscardedProposal, Proposal, ProposalKind } from './proposal.js'

const limits = { bytesMax: 16 * 1024 * 1024, depthMax: 14, itemsMax: 1_000_000 }

/** Encodes a proposal as indented JSON, because people read it before they sign. */
export function encodeProposal(proposal: Proposal): Uint8Array {
  const signatures = proposal.signatures.map(({ keyId, sig }) => ({ keyid: keyId, sig }))
  return new TextEncoder().encode(`${JSON.stringify({ ...proposal, signatures }, undefined, 2)}\n`)
}

/**
 * Parses an untrusted proposal file, checking only its format. The content is checked when the proposal is signed or published.
 *
 * @throws InstarError BadInput if the file is not a proposal
 */
export function parseProposal(bytes: Uint8Array): Proposal {
  const file = accepted(parseBoundedJson(bytes, limits))
  if (!isObject(file) || field(file, 'format') !== 1) throw bad('its format is unknown')
  const kind = readKind(field(file, 'kind'))
  const network = digestText(field(file, 'network'))
  if (network === undefined) throw bad('it does not name its network')
  const proposal = {
    format: 1,
    kind,
    network,
    base: readBase(field(file, 'base')),
    change: readChange(kind, field(file, 'change')),
    body: readBody(field(file, 'body')),
    signatures: readSignatures(field(file, 'signatures')),
    ...readDiscarded(field(file, 'discarded'))
  }
  // The cast is safe, because `readChange` parsed the change by the rules of this kind.
  return Object.freeze(proposal) as Proposal
}

function readKind(value: Json | undefined): ProposalKind {
  const kind = (Object.keys(kinds) as ProposalKind[]).find(each => each === value)
  if (kind === undefined) throw bad('its kind is unknown')
  return kind
}

function readChange(kind: ProposalKind, value: Json | undefined): Proposal['change'] {
  try {
    return kinds[kind].parse(value)
  } catch (cause) {
    throw bad(`its change is malformed (${messageOf(cause, 200)})`)
  }
}

function readBase(value: Json | undefined): Base {
  const version = isObject(value) ? field(value, 'version') : undefined
  const hash = isObject(value) ? digestText(field(value, 'hash')) : undefined
  const isNumber = typeof version === 'number' && Number.isSafeInteger(version) && version >= 0
  if (!isNumber || hash === undefined) throw bad('it does not name the document that it follows')
  return { version, hash }
}

function readBody(value: Json | undefined): JsonObject {
  if (!isObject(value)) throw bad('it has no body')
  const flaw = flawOfValues(value)
  if (flaw !== undefined) throw bad(flaw)
  return value
}

function readSignatures(value: Json | undefined): readonly Signature[] {
  if (value !== undefined && isArray(value) && value.length === 0) return []
  return accepted(parseSignatures(value))
}

/** The maximum number of discarded proposals listed in a proposal file. A longer list would bury the important entries. */
const discardedMax = 16

function readDiscarded(value: Json | undefined): Pick<Proposal, 'discarded'> {
  if (value === undefined) return {}
  const found = isArray(value) && value.length <= discardedMax ? value.map(readOneDiscarded) : [undefined]
  if (found.includes(undefined)) throw bad('its list of discarded proposals is malformed')
  return { discarded: found.filter(each => each !== undefined) }
}

function readOneDiscarded(value: Json): DiscardedProposal | undefined {
  if (!isObject(value)) return undefined
  const hash = digestText(field(value, 'hash'))
  const keys = field(value, 'keyIds')
  const keyIds =
    keys !== undefined && isArray(keys) && keys.length <= signaturesMax ? keys.map(digestText) : [undefined]
  if (hash === undefined || keyIds.includes(undefined)) return undefined
  return { hash, keyIds: keyIds.filter(each => each !== undefined) }
}

function accepted<T>(verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw bad(verdict.detail)
}

function bad(flaw: string): InstarError {
  return new InstarError('BadInput', `This is not a proposal that can be used: ${flaw}.`)
}
