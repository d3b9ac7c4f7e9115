import { InstarError } from '@instar/formats'
import type { JsonObject } from '../metadata/canonical-json.js'
import type { DelegatedRole, VerifiedDocument } from '../metadata/document.js'
import { documentNumberLimit } from '../metadata/document-numbers.js'
import { findDelegatingDocument } from '../trust/resolve-trust-state.js'
import type { TrustState } from '../trust/state.js'

/** The roles whose documents are signed manually. Snapshots and timestamps are excluded, because peers sign them automatically. */
export type ManuallySignedRole = 'root' | 'targets' | 'halt' | 'admission'

/** The trusted document of a role, reduced to its number, hash, signed body and bytes. */
export type RoleDocument = Pick<VerifiedDocument<unknown>, 'version' | 'bodyHash' | 'signed' | 'bytes'>

/** The number and the expiry of a new document, and the previous document on which it builds. */
export interface NextDocumentHeader {
  /** The document that the new one builds on; see {@link findBaseDocument}. */
  readonly base: RoleDocument | undefined
  readonly version: number
  /** The expiry as text, in the format of TUF. */
  readonly expires: string
}

export function currentRoleDocument(trusted: TrustState, role: ManuallySignedRole): RoleDocument | undefined {
  return role === 'root' ? trusted.roots.at(-1) : trusted[role]
}

/**
 * Returns the role's newest document, which the next document builds on. The document is returned even if a key rotation has invalidated
 * it. Undefined if this peer joined after the rotation and never received the document.
 */
export function findBaseDocument(trusted: TrustState, role: ManuallySignedRole): RoleDocument | undefined {
  const { targets, halts, admissions } = trusted.lapsed
  const lapsed = { root: undefined, targets: targets[0], halt: halts[0], admission: admissions[0] }[role]
  return currentRoleDocument(trusted, role) ?? lapsed
}

/** Returns the highest halt or admission document number that TUF clients may have seen. Those clients treat a lower number as a rollback attack. */
export function highestSeenDocumentNumber(trusted: TrustState, role: DelegatedRole): number {
  const named = trusted.snapshot?.model[role].version ?? 0
  // Ignore the document number in the snapshot if it exceeds the role's limit. An attacker with a stolen snapshot key could have put that
  // number there.
  const possible = named < documentNumberLimit(role, findDelegatingDocument(trusted, role)?.version ?? 0) ? named : 0
  return Math.max(findBaseDocument(trusted, role)?.version ?? 0, possible)
}

/** The rules for one kind of change: how to parse and describe it, and how to build the next document from it. */
export interface ProposalRules<Change> {
  readonly role: ManuallySignedRole
  /**
   * Builds the body of the next document. It uses nothing but its arguments, so that each signer can build the same body.
   *
   * @throws InstarError if the change does not fit the trusted documents
   */
  readonly next: (trusted: TrustState, change: Change, header: NextDocumentHeader) => JsonObject
  readonly describe: (trusted: TrustState, change: Change, body: JsonObject) => readonly string[]
  /** Returns the lines of `describe` about effects that the author has not asked for. A short summary of the change must show them too. */
  readonly warn?: (trusted: TrustState, change: Change, body: JsonObject) => readonly string[]
  /** Parses a change from an untrusted file. @throws Error if the change is malformed */
  readonly parse: (value: unknown) => Change
  /** Adapts a change to a newer trusted document. If this function is absent, the change is used unmodified. */
  readonly rebase?: (change: Change, trusted: TrustState) => Change
}

export function baseDocumentMissingError(role: ManuallySignedRole): InstarError {
  return new InstarError(
    'NotTrusted',
    `This peer holds no trusted ${role} to build on: let it catch up with the network first.`
  )
}

export function invalidProposalChangeError(problem: string): InstarError {
  return new InstarError('BadInput', `This cannot be proposed: ${problem}.`)
}

/**
 * Warns that a proposal may omit existing content, because this peer never received the role's latest document. That happens if the peer
 * joined after the role's keys were replaced.
 */
export function describeMissingBaseDocument(
  trusted: TrustState,
  role: DelegatedRole,
  content: string
): readonly string[] {
  if (findBaseDocument(trusted, role) !== undefined) return []
  return [
    `WARNING: this peer never saw the last ${role} document, so ${content} may be missing here. Sign at a peer that was in the network before the rotation`
  ]
}
