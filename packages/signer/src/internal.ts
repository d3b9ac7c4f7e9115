// Only the peer and the command import this module. It adds admission, halts, renewals and the exchange of documents to the index.
export * from './index.js'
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
export { createInvitation, parseInvitation, type InvitationWithKey } from './admission/invitation.js'
export {
  addCertificateSignature,
  confirmCertificate,
  countCertificateSignatures,
  createCertificateFromInvitation,
  issueCertificate,
  parseCertificate,
  type CertificateInit
} from './admission/issue.js'
export {
  buildNextGroupConfiguration,
  rebuildAdmissionPages,
  type AdmissionChange
} from './authoring/kinds/admission.js'
export { createHaltOrder, type HaltOrderInit } from './authoring/kinds/halt.js'
export type { RoleKeyChange } from './authoring/kinds/role-change.js'
export { computeNextTimestampRenewal, refreshTimestamp, type TimestampRenewal } from './authoring/online-signing.js'
export type { DiscardedProposal } from './authoring/proposal.js'
export { proposedDocumentNumber, rebaseProposal } from './authoring/propose.js'
export { listAuthorizedKeyIds, listProposalQuorums } from './authoring/sign.js'
export { describeStrategy } from './authoring/describe-strategy.js'
export type { KeyProtection } from './keys/key-file.js'
export { addKeysToKeystore, type NewKey, type NewKeyProtection } from './keys/keystore.js'
export type { LedgerEntry } from './keys/ledger.js'
export { encodeExportedKey, parseExportedKey, type ExportedKey } from './keys/exported-key.js'
export { assertOwnerOnlyAccess, readPassphraseFile } from './keys/private-file.js'
export { importPublicKey, type SignatureScheme } from './metadata/public-key.js'
export { createKeyPair, importKeyPair, type KeyPair } from './keys/signer.js'
export { assertUsablePassphrase, type PassphraseSource } from './keys/key-decrypter.js'
export type { AdmissionMetadata, GroupConfiguration, PeerExclusion } from './metadata/admission.js'
export { delegatedRoles, documentBytesMax, metadataRoles } from './metadata/document.js'
export { verifyEd25519 } from './metadata/ed25519.js'
export {
  admissionRulesWithReceivedPages,
  mayBeMissingRevocations,
  missingAdmissionPages
} from './trust/admission-pages.js'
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
  forkDecisionsOf,
  hasSameAdmissionRules,
  isPrivateNetwork,
  latestAdmissionRules,
  listMissingDescriptors,
  listRolesNeedingRenewal,
  signatureThresholdOf
} from './trust/trust-queries.js'
export type { DocumentInfo, DocumentRole, ListedUpgrade, TrustStateEvent } from './trust/state.js'
