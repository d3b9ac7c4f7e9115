import type { AdmissionMetadata } from '../metadata/admission.js'
import { delegatorOf } from './settle.js'
import type { TrustState } from './state.js'

const emptyAdmission: AdmissionMetadata = Object.freeze({
  revoked: new Set<string>(),
  excluded: new Map<string, never>(),
  tokens: new Map<string, never>(),
  groups: new Map<string, never>(),
  support: new Set<string>()
})

/**
 * Returns the current admission rules (§5). Revocations stay in force even if a key rotation has invalidated the document that lists them.
 * The tokens and support members of such a document are not valid, because a thief of the old keys may have added them.
 */
export function admissionOf(state: TrustState): AdmissionMetadata {
  const { tokens, support } = emptyAdmission
  return state.admission?.model ?? { ...latestAdmission(state), tokens, support }
}

/**
 * Returns the content of the newest admission document, even if a key rotation invalidated it. The next admission document builds on this
 * content.
 */
export function latestAdmission({ admission, lapsed }: TrustState): AdmissionMetadata {
  return (admission ?? lapsed.admissions[0])?.model ?? emptyAdmission
}

/** Whether both trust states admit the same peers. */
export function sameAdmission(a: TrustState, b: TrustState): boolean {
  if (a.admission !== b.admission || a.lapsed.admissions[0] !== b.lapsed.admissions[0]) return false
  return a.targets === b.targets || admissionRoleJson(a) === admissionRoleJson(b)
}

/** Serializes the admission role for comparison. Comparing key ids is enough, because each id is the hash of its key. */
function admissionRoleJson(state: TrustState): string {
  return JSON.stringify(delegatorOf(state, 'admission')?.model.roles.admission ?? {})
}
