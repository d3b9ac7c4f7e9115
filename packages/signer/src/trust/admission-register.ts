import type { AdmissionMetadata } from '../metadata/admission.js'
import type { Held } from '../metadata/document.js'
import { compareDocuments } from '../metadata/meta-entry.js'
import type { TrustState } from './state.js'

type Admission = Held<AdmissionMetadata>

export interface AdmissionRegister extends Pick<TrustState, 'admission' | 'admissionEvidence'> {
  /** Holds the newest admission document while it is invalid after a key rotation. Empty at all other times. */
  readonly lapsedAdmissions: readonly Admission[]
}

/** Picks the active admission document (§5). Each document contains all admission rules, so only the highest-numbered one matters. */
export function settleAdmission(verified: readonly Admission[], lapsed: readonly Admission[]): AdmissionRegister {
  const [winner, ...others] = [...verified].sort((a, b) => compareDocuments(b, a))
  const [last] = [...lapsed].sort((a, b) => compareDocuments(b, a))
  // A key rotation invalidated the newest document. Do not fall back to an older document, which could readmit excluded peers (R19).
  if (last !== undefined && last.version >= (winner?.version ?? 0)) {
    return { admission: undefined, admissionEvidence: [], lapsedAdmissions: [last] }
  }
  const rival = others.find(each => each.version === winner?.version)
  return { admission: winner, admissionEvidence: rival === undefined ? [] : [rival], lapsedAdmissions: [] }
}
