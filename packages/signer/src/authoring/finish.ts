import { encodeDescriptor, InstarError } from '@instar/core'
import { encodeDocument } from '../metadata/document.js'
import type { Expiry } from '../metadata/expiry.js'
import { trust } from '../trust/trust.js'
import type { TrustState } from '../trust/state.js'
import { adopt, assertAuthorized, snapshotNumbersOf, refreshTimestamp, type OnlineKeys } from './online.js'
import type { Proposal } from './proposal.js'
import { bodyOf, roleOf } from './propose.js'
import { registerOf } from './register.js'
import { assertFits, isPublished } from './sign.js'
import { quorumsOf, validSignatures } from './signatures.js'

/** The signed documents that result from one or more proposals. To publish the proposals, send these documents to any peer. */
export interface FinishedProposals {
  /** The documents, in the order in which peers accept them. If online keys were given, the list ends with a snapshot and a timestamp. */
  readonly documents: readonly Uint8Array[]
  /** The descriptor of the new version, if one of the proposals is an upgrade. */
  readonly descriptor?: Uint8Array
  /** The trust state of a peer that has accepted the documents. */
  readonly state: TrustState
}

/**
 * Turns sufficiently signed proposals into publishable documents. A proposal may build on the previous proposal: for example, a key
 * rotation can be followed by documents that the new keys sign.
 *
 * Repeating the call is safe, even after publication: only the timestamp changes. If no online keys are given, the result has no snapshot
 * or timestamp. A peer that has these keys signs both later.
 *
 * @throws InstarError ProposalOutdated if a proposal is not based on the newest document, NotTrusted if signatures are missing,
 *   KeyNotAuthorized if the root does not list the online keys
 */
export async function finishProposals(
  proposals: readonly Proposal[],
  trusted: TrustState,
  onlineKeys: OnlineKeys | undefined,
  nowMs: number,
  expiry: Partial<Expiry> = {}
): Promise<FinishedProposals> {
  const documents: Uint8Array[] = []
  let state = trusted
  for (const proposal of proposals) {
    const document = finishedDocument(proposal, state)
    documents.push(document)
    if (!isPublished(proposal, state)) state = adopt(state, document, nowMs)
  }
  // A snapshot must list a targets, a halt and an admission document. If any of the three is missing after a key rotation, skip the
  // snapshot until the missing document is signed.
  if (onlineKeys !== undefined && snapshotNumbersOf(state) !== undefined) {
    assertAuthorized(state, onlineKeys)
    const joined = await refreshTimestamp(state, onlineKeys, nowMs, expiry)
    for (const document of joined.documents) {
      const taken = trust(state, document, nowMs)
      // Skip the new timestamp if the peer already has a timestamp that expires later.
      if (taken.verdict.verdict !== 'accept') continue
      documents.push(document)
      state = taken.state
    }
  }
  const upgrade = proposals.find(each => each.kind === 'upgrade')
  const descriptor = upgrade === undefined ? {} : { descriptor: encodeDescriptor(upgrade.change.descriptor) }
  return { documents, ...descriptor, state }
}

function finishedDocument(proposal: Proposal, trusted: TrustState): Uint8Array {
  assertFits(proposal, trusted)
  const role = roleOf(proposal)
  const held = registerOf(trusted, role)
  // If the document is already published, return it without verifying it again. Verifying a root would need the previous root's keys.
  if (held !== undefined && isPublished(proposal, trusted)) return held.bytes
  const unmet = quorumsOf(proposal, trusted).find(({ signed, threshold }) => signed.length < threshold)
  if (unmet !== undefined) {
    const { signed, threshold, by } = unmet
    throw new InstarError(
      'NotTrusted',
      `${signed.length} of the ${threshold} ${role} keys that ${by} requires have signed: more signatures are needed before this can be published.`,
      { detail: { role, signatures: signed.length, threshold } }
    )
  }
  return encodeDocument(bodyOf(proposal), validSignatures(proposal, trusted))
}
