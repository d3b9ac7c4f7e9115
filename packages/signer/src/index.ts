// The functions that sign a release and verify it. A packed signer contains `@instar/formats`, so its users get these names from here.
export { type BundleManifest, computeBundleId, type Descriptor, InstarError } from '@instar/formats'
export { describeProposal, listProposalWarnings } from './authoring/describe-proposal.js'
export { buildNextDescriptorHeader, type UpgradeChange } from './authoring/kinds/upgrade.js'
export { createNetwork, type CreatedNetwork, type CreateNetworkInit } from './authoring/network.js'
export type { OnlineKeys } from './authoring/online-signing.js'
export { encodeProposal, parseProposal } from './authoring/proposal-file.js'
export type { Proposal, ProposalOf } from './authoring/proposal.js'
export { createProposal, type ProposalInit } from './authoring/propose.js'
export {
  buildPublishableDocuments,
  hasEnoughSignatures,
  signProposal,
  type PublishableDocuments,
  type SignProposalInit
} from './authoring/sign.js'
export { createKeystore, loadKeystore, type Keystore, type LoadKeystoreOptions } from './keys/keystore.js'
export { openSigningLedger, type SigningLedger } from './keys/ledger.js'
export type { PublicKey } from './metadata/public-key.js'
export type { Signer } from './keys/signer.js'
export type { MetadataRole } from './metadata/document.js'
export { effectiveHaltOrders } from './trust/halt-selection.js'
export { listTrustedUpgrades, listUnresolvedForks, trustFreshUntilMs } from './trust/trust-queries.js'
export { createEmptyTrustState, type TrustState } from './trust/state.js'
export { verifyTrustDocument } from './trust/trust.js'
