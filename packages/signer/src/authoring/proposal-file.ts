import { InstarError, messageOf, omitUndefined, parseBoundedJson, type Json, type Verdict } from '@instar/formats'
import * as z from 'zod'
import {
  asSha256Hex,
  isJsonArray,
  isJsonObject,
  jsonField,
  type JsonObject,
  validateJsonValues
} from '../metadata/canonical-json.js'
import { parseSignatures, signaturesMax, type Signature } from '../metadata/document.js'
import { sha256HexSchema } from '../metadata/target-entry.js'
import { type Proposal, type ProposalKind, proposalRulesByKind } from './proposal.js'

const limits = { bytesMax: 16 * 1024 * 1024, depthMax: 14, itemsMax: 1_000_000 }

const baseSchema = z.object({ version: z.int().min(0), hash: sha256HexSchema })

/** The list of discarded proposals is limited to 16 entries, so that a signer does not overlook the important ones. */
const discardedSchema = z
  .array(z.object({ hash: sha256HexSchema, keyIds: z.array(sha256HexSchema).max(signaturesMax) }))
  .max(16)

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
  const file = unwrapVerdict(parseBoundedJson(bytes, limits))
  if (!isJsonObject(file) || jsonField(file, 'format') !== 1) throw badProposalError('its format is unknown')
  const kind = readKind(jsonField(file, 'kind'))
  const network = asSha256Hex(jsonField(file, 'network'))
  if (network === undefined) throw badProposalError('it does not name its network')
  const proposal = {
    format: 1,
    kind,
    network,
    base: parseOrThrow(baseSchema, jsonField(file, 'base'), 'it does not name the document that it follows'),
    change: readChange(kind, jsonField(file, 'change')),
    body: readBody(jsonField(file, 'body')),
    signatures: readSignatures(jsonField(file, 'signatures')),
    ...omitUndefined({
      discarded: parseOrThrow(
        discardedSchema.optional(),
        jsonField(file, 'discarded'),
        'its list of discarded proposals is malformed'
      )
    })
  }
  // The cast is safe, because `readChange` parsed the change by the rules of this kind.
  return Object.freeze(proposal) as Proposal
}

function readKind(value: Json | undefined): ProposalKind {
  const kind = (Object.keys(proposalRulesByKind) as ProposalKind[]).find(each => each === value)
  if (kind === undefined) throw badProposalError('its kind is unknown')
  return kind
}

function readChange(kind: ProposalKind, value: Json | undefined): Proposal['change'] {
  try {
    return proposalRulesByKind[kind].parse(value)
  } catch (cause) {
    throw badProposalError(`its change is malformed (${messageOf(cause, 200)})`)
  }
}

function readBody(value: Json | undefined): JsonObject {
  if (!isJsonObject(value)) throw badProposalError('it has no body')
  const problem = validateJsonValues(value)
  if (problem !== undefined) throw badProposalError(problem)
  return value
}

function readSignatures(value: Json | undefined): readonly Signature[] {
  if (isJsonArray(value) && value.length === 0) return []
  return unwrapVerdict(parseSignatures(value))
}

function parseOrThrow<T>(schema: z.ZodType<T>, value: Json | undefined, problem: string): T {
  const parsed = schema.safeParse(value)
  if (parsed.success) return parsed.data
  throw badProposalError(problem)
}

function unwrapVerdict<T>(verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw badProposalError(verdict.detail)
}

function badProposalError(problem: string): InstarError {
  return new InstarError(
    'BadInput',
    `This is not a proposal that can be used: ${problem}. If a newer release has written it, update Instar.`
  )
}
