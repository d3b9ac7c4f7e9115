export { openAdmissionLedger, type AdmissionLedger } from './admission/admission-ledger.js'
export { createAuthorPass, isAuthorPass } from './admission/author-pass.js'
export {
  compareCertificates,
  isPeerRevoked,
  isRevoked,
  judgeCertificate,
  restoreCertificate,
  verifyCertificate,
  withoutRevokedWitness,
  type Certificate
} from './admission/certificate.js'
export { createInvitation, parseInvitation, type BearerInvitation, type Invitation } from './admission/invitation.js'
export {
  acceptInvitation,
  addSignature,
  confirmCertificate,
  issueCertificate,
  parseCertificate,
  signatureCount,
  type CertificateInit
} from './admission/issue.js'
export { invitationLifeMaxMs } from './admission/terms.js'
export { describeProposal } from './authoring/describe.js'
export { findOverflow, nextGroup, type AdmissionChange, type AdmissionOverflow } from './authoring/kinds/admission.js'
export { orderFor, type HaltInit } from './authoring/kinds/halt.js'
export type { RoleChange } from './authoring/kinds/role-change.js'
export { nextVersionFields, type UpgradeChange } from './authoring/kinds/upgrade.js'
export { createNetwork, type CreatedNetwork } from './authoring/network.js'
export { refreshTimestamp, renewalDue, type OnlineKeys, type RenewalDue } from './authoring/online.js'
export { encodeProposal, parseProposal } from './authoring/proposal-file.js'
export type { DiscardedProposal, Proposal, ProposalKind, ProposalOf } from './authoring/proposal.js'
export { numberOf, propose, rebaseProposal, type ProposeInit } from './authoring/propose.js'
export {
  finishProposals,
  isComplete,
  quorumsOf,
  signersOf,
  signProposal,
  type FinishedProposals
} from './authoring/sign.js'
export { strategyWords } from './authoring/strategy-words.js'
export type { KeyProtection } from './keys/key-file.js'
export {
  addKeys,
  createKeystore,
  loadKeystore,
  type KeyCounts,
  type Keystore,
  type NewKey,
  type NewProtection
} from './keys/keystore.js'
export { openLedger, type Ledger, type LedgerEntry } from './keys/ledger.js'
export { encodeExportedKey, parseExportedKey, type ExportedKey } from './keys/exported-key.js'
export { assertPrivate, readPassphraseFile } from './keys/private-file.js'
export { importPublicKey, schemes, type PublicKey, type Scheme } from './metadata/public-key.js'
export { createKeyPair, importKeyPair, type KeyPair, type Signer } from './keys/signer.js'
export { assertUsablePassphrase, type PassphraseSource } from './keys/unlocking.js'
export { admissionPagesRuntime } from './metadata/admission-page.js'
export type { AdmissionMetadata, Exclusion, GroupConfiguration } from './metadata/admission.js'
export { delegatedRoles, documentBytesMax, metadataRoles, type MetadataRole } from './metadata/document.js'
export { verifyEd25519 } from './metadata/ed25519.js'
export type { Expiry } from './metadata/expiry.js'
export type { HaltOrder } from './metadata/halt.js'
export { lacksRevocations, listedAdmission, missingPages } from './trust/admission-pages.js'
export { haltsOf } from './trust/halt-register.js'
export { repositoryOf } from './trust/repository.js'
export { explainTrust } from './trust/explain.js'
export { documentsMissingFrom, headsOf, isBehind, parseHeads, type Heads } from './trust/heads.js'
export { documentsOf, restoreTrust, type TrustedDocument } from './trust/documents.js'
export {
  admissionOf,
  authorizedKeys,
  decisionsOf,
  forksOf,
  freshUntilMs,
  isPrivateNetwork,
  keyOf,
  latestAdmission,
  missingDescriptors,
  rolesToSign,
  sameAdmission,
  thresholdOf,
  trustedUpgrades
} from './trust/reading.js'
export {
  emptyTrust,
  type DocumentInfo,
  type DocumentRole,
  type NamedUpgrade,
  type TrustFact,
  type TrustState
} from './trust/state.js'
export { trust } from './trust/trust.js'
