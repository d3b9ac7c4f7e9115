export { openAdmissionLedger, type AdmissionLedger } from './admission/admission-ledger.js'
export { createAuthorPass, isValidAuthorPass } from './admission/author-pass.js'
export {
  compareCertificates,
  dropConfirmationByRevokedWitness,
  isCertificateRevoked,
  isPeerRevoked,
  restoreCertificate,
  verifyCertificate,
  verifyCurrentCertificate,
  type Certificate
} from './admission/certificate.js'
export { createInvitation, parseInvitation, type Invitation, type InvitationWithKey } from './admission/invitation.js'
export {
  addCertificateSignature,
  confirmCertificate,
  countCertificateSignatures,
  createCertificateFromInvitation,
  issueCertificate,
  parseCertificate,
  type CertificateInit
} from './admission/issue.js'
export { invitationLifetimeMaxMs } from './admission/terms.js'
export { describeProposal, listProposalWarnings } from './authoring/describe-proposal.js'
export {
  buildNextGroupConfiguration,
  findAdmissionOverflow,
  type AdmissionChange,
  type AdmissionOverflow
} from './authoring/kinds/admission.js'
export { createHaltOrder, type HaltOrderInit } from './authoring/kinds/halt.js'
export type { RoleKeyChange } from './authoring/kinds/role-change.js'
export { buildNextDescriptorHeader, type UpgradeChange } from './authoring/kinds/upgrade.js'
export { createNetwork, type CreatedNetwork } from './authoring/network.js'
export {
  computeNextTimestampRenewal,
  refreshTimestamp,
  type OnlineKeys,
  type TimestampRenewal
} from './authoring/online-signing.js'
export { encodeProposal, parseProposal } from './authoring/proposal-file.js'
export type { DiscardedProposal, Proposal, ProposalKind, ProposalOf } from './authoring/proposal.js'
export { createProposal, proposedDocumentNumber, rebaseProposal, type ProposalInit } from './authoring/propose.js'
export {
  buildPublishableDocuments,
  hasEnoughSignatures,
  listAuthorizedKeyIds,
  listProposalQuorums,
  signProposal,
  type PublishableDocuments
} from './authoring/sign.js'
export { describeStrategy } from './authoring/describe-strategy.js'
export type { KeyProtection } from './keys/key-file.js'
export {
  addKeysToKeystore,
  createKeystore,
  loadKeystore,
  type KeyCountsByRole,
  type Keystore,
  type NewKey,
  type NewKeyProtection
} from './keys/keystore.js'
export { openSigningLedger, type LedgerEntry, type SigningLedger } from './keys/ledger.js'
export { encodeExportedKey, parseExportedKey, type ExportedKey } from './keys/exported-key.js'
export { assertOwnerOnlyAccess, readPassphraseFile } from './keys/private-file.js'
export { importPublicKey, signatureSchemes, type PublicKey, type SignatureScheme } from './metadata/public-key.js'
export { createKeyPair, importKeyPair, type KeyPair, type Signer } from './keys/signer.js'
export { assertUsablePassphrase, type PassphraseSource } from './keys/key-decrypter.js'
export { releasesSupportingAdmissionPages } from './metadata/admission-page.js'
export type { AdmissionMetadata, GroupConfiguration, PeerExclusion } from './metadata/admission.js'
export { delegatedRoles, documentBytesMax, metadataRoles, type MetadataRole } from './metadata/document.js'
export { verifyEd25519 } from './metadata/ed25519.js'
export type { DocumentLifetimes } from './metadata/expiry.js'
export type { HaltOrder } from './metadata/halt.js'
export {
  admissionRulesWithReceivedPages,
  mayBeMissingRevocations,
  missingAdmissionPages
} from './trust/admission-pages.js'
export { effectiveHaltOrders } from './trust/halt-selection.js'
export { exportTufRepository } from './trust/repository.js'
export { explainTrust } from './trust/explain.js'
export {
  listDocumentsPeerLacks,
  mayPeerHaveNewTrustDocuments,
  parseTrustHeads,
  summariseTrustHeads,
  type TrustHeads
} from './trust/heads.js'
export { listDocumentsToStore, restoreTrustState, type TrustedDocument } from './trust/stored-documents.js'
export {
  authorizedKeyIds,
  effectiveAdmissionRules,
  findAuthorizedKey,
  forkDecisionsOf,
  hasSameAdmissionRules,
  isPrivateNetwork,
  latestAdmissionRules,
  listMissingDescriptors,
  listRolesNeedingRenewal,
  listTrustedUpgrades,
  listUnresolvedForks,
  signatureThresholdOf,
  trustFreshUntilMs
} from './trust/trust-queries.js'
export {
  createEmptyTrustState,
  type DocumentInfo,
  type DocumentRole,
  type ListedUpgrade,
  type TrustState,
  type TrustStateEvent
} from './trust/state.js'
export { verifyTrustDocument } from './trust/trust.js'
