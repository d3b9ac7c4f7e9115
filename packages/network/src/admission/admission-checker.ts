import { hash } from 'node:crypto'
import {
  admittedMax,
  defined,
  finite,
  strangersMax,
  type Admission,
  type Announcement,
  type Verdict
} from '@instar/core'
import {
  admissionOf,
  authorizedKeys,
  isRevoked,
  thresholdOf,
  verifyCertificate,
  withoutRevokedWitness,
  type Certificate,
  type Exclusion,
  type TrustState
} from '@instar/signer'

/** The announcement fields that this peer uses to decide whether the sender is admitted. */
export type Announcer = Pick<Announcement, 'peer' | 'epoch' | 'certificate'>

/** The maximum number of cached certificates: two per known peer, because a peer has two certificates during a renewal. */
const verifiedMax = 2 * (admittedMax + strangersMax)

/** Checks a peer against the network's admission documents (R21). Only announcements from admitted peers influence decisions. */
export class AdmissionChecker {
  readonly #trusted: () => TrustState
  #verified = new Map<string, Verdict<Certificate>>()
  #verifiedUnder = ''

  constructor(trusted: () => TrustState) {
    this.#trusted = trusted
  }

  /** Decides whether one peer is admitted. Each certificate is verified only once, so this is fast enough for every announcement. */
  judge({ peer, epoch, certificate: text }: Announcer): Admission {
    const state = this.#trusted()
    const { excluded } = admissionOf(state)
    const exclusion = excluded.get(peer)
    if (exclusion !== undefined && epoch <= (exclusion.upToEpoch ?? Infinity)) return excludedBy(exclusion)
    if (text === undefined) return notAdmitted('NotAdmitted', 'it has presented no certificate')
    const verdict = this.#verify(state, text)
    if (verdict.verdict !== 'accept')
      return notAdmitted(verdict.code, `its certificate is not valid: ${verdict.detail}`)
    const certificate = withoutRevokedWitness(state, verdict.value)
    if (certificate.peer !== peer) return notAdmitted('NotAdmitted', 'its certificate is for another peer')
    if (isRevoked(state, certificate)) return notAdmitted('CertificateRevoked', 'its certificate was revoked')
    return toAdmission(certificate)
  }

  /**
   * Verifies the signature of a certificate, and caches the result until the admission keys change. Revocations
   * are checked separately each time.
   */
  #verify(state: TrustState, text: string): Verdict<Certificate> {
    const keys = JSON.stringify([authorizedKeys(state, 'admission'), thresholdOf(state, 'admission')])
    if (keys !== this.#verifiedUnder) {
      this.#verifiedUnder = keys
      this.#verified = new Map()
    }
    const digest = hash('sha256', text, 'base64')
    const known = this.#verified.get(digest)
    if (known !== undefined) return known
    const verdict = verifyCertificate(state, new Uint8Array(Buffer.from(text, 'base64')))
    if (this.#verified.size >= verifiedMax) this.#verified.clear()
    this.#verified.set(digest, verdict)
    return verdict
  }
}

function excludedBy({ upToEpoch }: Exclusion): Admission {
  return upToEpoch === undefined
    ? notAdmitted('PeerRevoked', 'it was revoked')
    : notAdmitted('PeerGone', 'it was declared gone, and is ignored until it restarts')
}

function notAdmitted(code: string, reason: string): Admission {
  return { by: 'nothing', code, reason }
}

/** Converts a verified certificate to the form that the core uses. */
export function toAdmission(certificate: Certificate): Extract<Admission, { by: 'certificate' }> {
  const { notBeforeMs, expiresMs, class: className, groups, serial, invitation, memberMs, confirmed } = certificate
  return {
    by: 'certificate',
    fromMs: notBeforeMs,
    untilMs: expiresMs,
    class: className,
    groups,
    serial,
    ...defined({ invitation, witness: confirmed?.by, memberMs: finite(memberMs) })
  }
}

/** Whether an admission is valid at the given time. Does not check the peer's class, which would require the list of versions. */
export function countsAt(admission: Admission, wallMs: number): boolean {
  return admission.by === 'certificate' && admission.fromMs <= wallMs && wallMs < admission.untilMs
}

/**
 * Treats a peer as a stranger if it first appears with a provisional certificate that has expired. The holder of an expired ticket can
 * backdate any number of those. They must not pass for lapsed members, which operators are asked to renew.
 *
 * @param before what this peer has decided about that peer so far
 */
export function unlessBackdated(admission: Admission, before: Admission | undefined, wallMs: number): Admission {
  if (admission.by === 'nothing' || before?.by === 'certificate' || wallMs < admission.untilMs) return admission
  const isProvisional = admission.invitation !== undefined && admission.witness === undefined
  return isProvisional ? notAdmitted('CertificateExpired', 'its invitation has expired') : admission
}
