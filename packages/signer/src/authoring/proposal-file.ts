import { defined, InstarError, messageOf, parseBoundedJson, type Json, type Verdict } from '@instar/core'
import * as z from 'zod'
import { digestText, field, flawOfValues, isArray, isObject, type JsonObject } from '../metadata/canonical.js'
import { parseSignatures, signaturesMax, type Signature } from '../metadata/document.js'
import { digest } from '../metadata/target-entry.js'
import { kinds, type Proposal, type ProposalKind } from './proposal.js'

const limits = { bytesMax: 16 * 1024 * 1024, depthMax: 14, itemsMax: 1_000_000 }

const baseSchema = z.object({ version: z.int().min(0), hash: digest })

/** The list of discarded proposals is limited to 16 entries, so that a signer does not overlook the important ones. */
const discardedSchema = z.array(z.object({ hash: digest, keyIds: z.array(digest).max(signaturesMax) })).max(16)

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
    base: read(baseSchema, field(file, 'base'), 'it does not name the document that it follows'),
    change: readChange(kind, field(file, 'change')),
    body: readBody(field(file, 'body')),
    signatures: readSignatures(field(file, 'signatures')),
    ...defined({
      discarded: read(
        discardedSchema.optional(),
        field(file, 'discarded'),
        'its list of discarded proposals is malformed'
      )
    })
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

function readBody(value: Json | undefined): JsonObject {
  if (!isObject(value)) throw bad('it has no body')
  const flaw = flawOfValues(value)
  if (flaw !== undefined) throw bad(flaw)
  return value
}

function readSignatures(value: Json | undefined): readonly Signature[] {
  if (isArray(value) && value.length === 0) return []
  return accepted(parseSignatures(value))
}

function read<T>(schema: z.ZodType<T>, value: Json | undefined, flaw: string): T {
  const parsed = schema.safeParse(value)
  if (parsed.success) return parsed.data
  throw bad(flaw)
}

function accepted<T>(verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw bad(verdict.detail)
}

function bad(flaw: string): InstarError {
  return new InstarError(
    'BadInput',
    `This is not a proposal that can be used: ${flaw}. If a newer release has written it, update Instar.`
  )
}
