import type { JsonObject } from '../metadata/canonical-json.js'
import type { Signature } from '../metadata/document.js'
import { admissionProposalRules, type AdmissionChange } from './kinds/admission.js'
import { haltProposalRules, type HaltChange } from './kinds/halt.js'
import { rootProposalRules, type RootChange } from './kinds/root.js'
import { targetsProposalRules, type TargetsChange } from './kinds/targets.js'
import { upgradeProposalRules, type UpgradeChange } from './kinds/upgrade.js'
import type { ProposalRules } from './proposal-rules.js'

/** The change that each kind of proposal contains. */
export interface ProposalChangeByKind {
  readonly upgrade: UpgradeChange
  /** Changes the keys for halt and admission documents. An empty change renews the targets document. */
  readonly targets: TargetsChange
  /** Changes keys and thresholds, or resolves forks. An empty change renews the root document. */
  readonly root: RootChange
  readonly halt: HaltChange
  readonly admission: AdmissionChange
}

/**
 * The kinds of proposal. Each kind produces the next trust document of one role; the kind `upgrade` produces a targets document that adds a
 * version.
 */
export type ProposalKind = keyof ProposalChangeByKind

/**
 * A proposal for a role's next trust document, with everything that signers need to review it (§5). Each signer's tool can verify the body
 * by rebuilding it from the trusted documents, the change, the document number and the expiry.
 */
export interface ProposalOf<Kind extends ProposalKind> {
  readonly format: 1
  readonly kind: Kind
  readonly network: string
  /** The number and body hash of the role's previous document. For a role's first document, the number is 0 and the hash is the network id. */
  readonly base: { readonly version: number; readonly hash: string }
  readonly change: ProposalChangeByKind[Kind]
  /** The content of the next document. The signatures cover it. */
  readonly body: JsonObject
  readonly signatures: readonly Signature[]
  /** Other proposals for the same version, which earlier signers have discarded. The list is unverified and for information only. */
  readonly discarded?: readonly DiscardedProposal[]
}

/** A proposal that was signed and later discarded. It could still be published if it gathers enough signatures. */
export interface DiscardedProposal {
  /** The hash of the discarded proposal's upgrade descriptor. */
  readonly hash: string
  /** The ids of the keys that are known to have signed the discarded proposal. */
  readonly keyIds: readonly string[]
}

/** A proposal of any kind. The proposal is passed from signer to signer until it has enough signatures (§5). */
export type Proposal = { readonly [Kind in ProposalKind]: ProposalOf<Kind> }[ProposalKind]

/** For each kind of proposal: the functions that parse it, build its document, and describe it. */
export const proposalRulesByKind: { readonly [Kind in ProposalKind]: ProposalRules<ProposalChangeByKind[Kind]> } = {
  upgrade: upgradeProposalRules,
  targets: targetsProposalRules,
  root: rootProposalRules,
  halt: haltProposalRules,
  admission: admissionProposalRules
}
