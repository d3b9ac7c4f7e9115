import { InstarError } from '@instar/formats'
import {
  asPositiveInteger,
  encodeCanonicalJson,
  jsonField,
  nativeSha256Hex,
  type JsonObject
} from '../metadata/canonical-json.js'
import { documentBodyBytesMax, isDelegatedRole, parseExpiryTime } from '../metadata/document.js'
import { defaultDocumentLifetimes, type DocumentLifetimes } from '../metadata/expiry.js'
import { documentNumberLimit, firstDocumentNumberAfterKeyRotation } from '../metadata/document-numbers.js'
import { findDelegatingDocument } from '../trust/resolve-trust-state.js'
import type { TrustState } from '../trust/state.js'
import { formatTufTime } from './document-bodies.js'
import { pageLinkBytesMax } from './kinds/admission-layout.js'
import {
  type Proposal,
  type ProposalChangeByKind,
  type ProposalKind,
  type ProposalOf,
  proposalRulesByKind
} from './proposal.js'
import {
  currentRoleDocument,
  findBaseDocument,
  highestSeenDocumentNumber,
  type ManuallySignedRole
} from './proposal-rules.js'

/** The trusted documents, the time and the expiry for a new proposal. */
export interface ProposalInit {
  readonly trusted: TrustState
  readonly nowMs: number
  readonly expiry?: Partial<DocumentLifetimes>
  /** Overrides the document number, to skip a number that another signed document already has. Root documents cannot skip numbers. */
  readonly number?: number
}

/** Creates a proposal without signatures. @throws InstarError if the change does not fit the trusted documents */
export function createProposal<Kind extends ProposalKind>(
  kind: Kind,
  change: ProposalChangeByKind[Kind],
  init: ProposalInit
): ProposalOf<Kind> {
  const { trusted, nowMs } = init
  const { role, next } = proposalRulesByKind[kind]
  const base = findBaseDocument(trusted, role)
  const version = init.number ?? nextDocumentNumber(trusted, role)
  assertValidDocumentNumber(trusted, role, version)
  const expires = formatTufTime(nowMs + { ...defaultDocumentLifetimes, ...init.expiry }[`${role}Ms`])
  const body = next(trusted, change, { base, version, expires })
  assertValidDocumentBody(role, body)
  return Object.freeze({
    format: 1,
    kind,
    network: trusted.network,
    base: { version: base?.version ?? 0, hash: base?.bodyHash ?? trusted.network },
    change,
    body,
    signatures: []
  })
}

/**
 * Rebases a proposal onto the newest document. The signatures are dropped, because they cover the old body.
 *
 * @throws as {@link createProposal}
 */
export function rebaseProposal<Kind extends ProposalKind>(
  { kind, change }: ProposalOf<Kind>,
  init: ProposalInit
): Proposal {
  return createProposal(kind, proposalRulesByKind[kind].rebase?.(change, init.trusted) ?? change, init) as Proposal
}

/**
 * Rebuilds a proposal's body from the trusted documents and the declared change. Comparing the result with the proposal's own body reveals
 * undeclared changes.
 *
 * @throws InstarError
 */
export function rebuildProposalBody<Kind extends ProposalKind>(
  proposal: ProposalOf<Kind>,
  trusted: TrustState
): JsonObject {
  const { kind, change, body } = proposal
  const { role, next } = proposalRulesByKind[kind]
  const version = proposedDocumentNumber(proposal as Proposal)
  assertValidDocumentNumber(trusted, role, version)
  const expires = jsonField(body, 'expires')
  return next(trusted, change, {
    base: findBaseDocument(trusted, role),
    version,
    expires: typeof expires === 'string' ? expires : ''
  })
}

export function proposalRoleOf(proposal: Proposal): ManuallySignedRole {
  return proposalRulesByKind[proposal.kind].role
}

export function encodeProposalBody(proposal: Proposal): Uint8Array {
  return encodeCanonicalJson(proposal.body)
}

export function hashProposalBody(proposal: Proposal): string {
  return nativeSha256Hex(encodeProposalBody(proposal))
}

/** Returns the number of the proposed document. */
export function proposedDocumentNumber({ body }: Proposal): number {
  return asPositiveInteger(jsonField(body, 'version')) ?? 0
}

/**
 * Refuses a malformed or oversized document before it is signed. After signing, the document could not be corrected, because a key never
 * signs two documents with the same number.
 */
export function assertValidDocumentBody(role: ManuallySignedRole, body: JsonObject): void {
  if (parseExpiryTime(jsonField(body, 'expires')) === undefined)
    throw new InstarError(
      'BadInput',
      `Peers would refuse the ${role} document, because its expiry is not a time: create the proposal again.`
    )
  const { byteLength } = encodeCanonicalJson(body)
  const limit = documentBodyBytesMax(role) + (role === 'admission' ? pageLinkBytesMax : 0)
  if (byteLength <= limit) return
  throw new InstarError(
    'BadInput',
    `The next ${role} document would have ${byteLength} bytes, but peers accept at most ${limit}: remove entries that are no longer needed.`,
    { detail: { role, bytes: byteLength, limit } }
  )
}

/** Returns the next unused document number. After a key rotation, it skips all numbers that the earlier keys could have signed. */
function nextDocumentNumber(trusted: TrustState, role: ManuallySignedRole): number {
  const next =
    (isDelegatedRole(role)
      ? highestSeenDocumentNumber(trusted, role)
      : (findBaseDocument(trusted, role)?.version ?? 0)) + 1
  if (currentRoleDocument(trusted, role) !== undefined) return next
  return Math.max(next, firstDocumentNumberAfterKeyRotation(role, findDelegatingDocument(trusted, role)?.version ?? 1))
}

/**
 * How many document numbers a proposal may skip. Without a limit, a tampered proposal could take the highest possible number and block all
 * further documents.
 */
const skippedNumbersMax = 1000

function assertValidDocumentNumber(trusted: TrustState, role: ManuallySignedRole, number: number): void {
  const next = nextDocumentNumber(trusted, role)
  const limit = documentNumberLimit(role, findDelegatingDocument(trusted, role)?.version ?? 0)
  if (next >= limit) throw numbersExhaustedError(role)
  const before = findBaseDocument(trusted, role)?.version ?? 0
  const last = role === 'root' ? next : Math.min(next + skippedNumbersMax, limit - 1)
  if (Number.isSafeInteger(number) && number > before && number <= last) return
  throw new InstarError('BadInput', `A ${role} document that follows ${before} cannot have the number ${number}.`)
}

function numbersExhaustedError(role: ManuallySignedRole): InstarError {
  const delegator = isDelegatedRole(role) ? 'targets' : 'root'
  return new InstarError(
    'ProposalConflict',
    `The newest ${role} document has the highest number that is currently allowed. If a key of ${role} was stolen, rotate it; the next ${delegator} document allows higher numbers (instar network renew --role ${delegator}).`,
    { detail: { role } }
  )
}
