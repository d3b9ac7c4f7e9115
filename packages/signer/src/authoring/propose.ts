import { InstarError } from '@instar/core'
import { canonicalBytes, field, hashOf, positiveInteger, type JsonObject } from '../metadata/canonical.js'
import { bodyBytesMax, isDelegated, parseExpires } from '../metadata/document.js'
import { defaultExpiry, type Expiry } from '../metadata/expiry.js'
import { firstNumber, numberLimit } from '../metadata/numbers.js'
import { delegatorOf } from '../trust/settle.js'
import type { TrustState } from '../trust/state.js'
import { toExpires } from './bodies.js'
import { linkBytesMax } from './kinds/admission-layout.js'
import { kinds, type Proposal, type ProposalChanges, type ProposalKind, type ProposalOf } from './proposal.js'
import { baseOf, lastNumberOf, registerOf, type ProposedRole } from './register.js'

/** The trusted documents, the time and the expiry for a new proposal. */
export interface ProposeInit {
  readonly trusted: TrustState
  readonly nowMs: number
  readonly expiry?: Partial<Expiry>
  /** Overrides the document number, to skip a number that another signed document already has. Root documents cannot skip numbers. */
  readonly number?: number
}

/** Creates a proposal without signatures. @throws InstarError if the change does not fit the trusted documents */
export function propose<Kind extends ProposalKind>(
  kind: Kind,
  change: ProposalChanges[Kind],
  init: ProposeInit
): ProposalOf<Kind> {
  const { trusted, nowMs } = init
  const { role, next } = kinds[kind]
  const base = baseOf(trusted, role)
  const version = init.number ?? nextNumber(trusted, role)
  assertNumber(trusted, role, version)
  const expires = toExpires(nowMs + { ...defaultExpiry, ...init.expiry }[`${role}Ms`])
  const body = next(trusted, change, { base, version, expires })
  assertReadable(role, body)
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
 * @throws as {@link propose}
 */
export function rebaseProposal<Kind extends ProposalKind>(
  { kind, change }: ProposalOf<Kind>,
  init: ProposeInit
): Proposal {
  return propose(kind, kinds[kind].rebase?.(change, init.trusted) ?? change, init) as Proposal
}

/**
 * Rebuilds a proposal's body from the trusted documents and the declared change. Comparing the result with the proposal's own body reveals
 * undeclared changes.
 *
 * @throws InstarError
 */
export function rebuiltBody<Kind extends ProposalKind>(proposal: ProposalOf<Kind>, trusted: TrustState): JsonObject {
  const { kind, change, body } = proposal
  const { role, next } = kinds[kind]
  const version = numberOf(proposal as Proposal)
  assertNumber(trusted, role, version)
  const expires = field(body, 'expires')
  return next(trusted, change, {
    base: baseOf(trusted, role),
    version,
    expires: typeof expires === 'string' ? expires : ''
  })
}

export function roleOf(proposal: Proposal): ProposedRole {
  return kinds[proposal.kind].role
}

export function bodyOf(proposal: Proposal): Uint8Array {
  return canonicalBytes(proposal.body)
}

export function bodyHashOf(proposal: Proposal): string {
  return hashOf(bodyOf(proposal))
}

/** Returns the number of the proposed document. */
export function numberOf({ body }: Proposal): number {
  return positiveInteger(field(body, 'version')) ?? 0
}

/**
 * Refuses a malformed or oversized document before it is signed. A signed document cannot be corrected, because a key never signs two
 * documents with the same number.
 */
export function assertReadable(role: ProposedRole, body: JsonObject): void {
  if (parseExpires(field(body, 'expires')) === undefined)
    throw new InstarError(
      'BadInput',
      `Peers would refuse the ${role} document, because its expiry is not a time: create the proposal again.`
    )
  const { byteLength } = canonicalBytes(body)
  const limit = bodyBytesMax(role) + (role === 'admission' ? linkBytesMax : 0)
  if (byteLength <= limit) return
  throw new InstarError(
    'BadInput',
    `The next ${role} document would have ${byteLength} bytes, but peers accept at most ${limit}: remove entries that are no longer needed.`,
    { detail: { role, bytes: byteLength, limit } }
  )
}

/** Returns the next unused document number. Numbers that earlier keys have signed are not reused. */
function nextNumber(trusted: TrustState, role: ProposedRole): number {
  const next = (isDelegated(role) ? lastNumberOf(trusted, role) : (baseOf(trusted, role)?.version ?? 0)) + 1
  if (registerOf(trusted, role) !== undefined) return next
  return Math.max(next, firstNumber(role, delegatorOf(trusted, role)?.version ?? 1))
}

/**
 * How many document numbers a proposal may skip. Without a limit, a tampered proposal could take the highest possible number and block all
 * further documents.
 */
const skippedMax = 1000

function assertNumber(trusted: TrustState, role: ProposedRole, number: number): void {
  const next = nextNumber(trusted, role)
  const limit = numberLimit(role, delegatorOf(trusted, role)?.version ?? 0)
  if (next >= limit) throw exhausted(role)
  const before = baseOf(trusted, role)?.version ?? 0
  const last = role === 'root' ? next : Math.min(next + skippedMax, limit - 1)
  if (Number.isSafeInteger(number) && number > before && number <= last) return
  throw new InstarError('BadInput', `A ${role} document that follows ${before} cannot have the number ${number}.`)
}

function exhausted(role: ProposedRole): InstarError {
  const delegator = isDelegated(role) ? 'targets' : 'root'
  return new InstarError(
    'ProposalConflict',
    `The newest ${role} document has the highest number that is currently allowed. If a key of ${role} was stolen, rotate it; the next ${delegator} document allows higher numbers (instar network renew --role ${delegator}).`,
    { detail: { role } }
  )
}
