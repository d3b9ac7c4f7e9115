import { hash } from 'node:crypto'
import type { PeerAdmission } from '@instar/core'
import { finiteOrUndefined, instarVersion, omitUndefined, type Announcement } from '@instar/formats'
import {
  authorizedKeyIds,
  effectiveAdmissionRules,
  isCertificateRevoked,
  isPeerRevoked,
  restoreCertificate,
  signatureThresholdOf,
  verifyCertificate,
  type Certificate,
  type PeerExclusion,
  type TrustState
} from '@instar/signer/internal'

/** The announcement fields that this peer uses to decide whether the sender is admitted. */
export interface AdmissionSubject extends Pick<Announcement, 'peer' | 'epoch'> {
  /**
   * The certificate in base64, or a function that returns it. With `verification`, the function runs only if the cached result is missing
   * or outdated.
   */
  readonly certificate?: string | (() => string | undefined) | undefined
  /** Where to cache the result of verifying this certificate. If omitted, the checker uses its own cache. */
  readonly verification?: CachedCertificateVerification | undefined
}

/** The cached result of verifying one certificate of one peer. It depends on neither revocations nor time. Only the checker changes it. */
export class CachedCertificateVerification {
  /** The fingerprint of the admission keys with which the cached result was computed. */
  keys: string | undefined
  admission: PeerAdmission | undefined
  /** The expiry that the certificate had before a witness confirmed it. This expiry applies again if the witness is revoked. */
  provisionalUntilMs: number | undefined

  /**
   * @param verifiedUnder the fingerprint of the keys that verified the certificate before this peer restarted, as stored with the
   *   certificate; see {@link verifiedUnder}
   */
  constructor(verifiedUnder?: string) {
    this.keys = verifiedUnder
  }

  /** The fingerprint of the admission keys that verified the certificate's signatures. Undefined if the certificate is invalid. */
  get verifiedUnder(): string | undefined {
    return this.admission?.by === 'nothing' ? undefined : this.keys
  }
}

/**
 * The maximum size of the shared cache of certificate verifications, which serves callers and neighbours. A peer in the roster does not use
 * it, because its result is cached with its announcement.
 */
const cachedVerificationsMax = 10_000

/** Checks a peer against the network's admission documents (R21). Only announcements from admitted peers influence decisions. */
export class AdmissionChecker {
  readonly #trusted: () => TrustState
  readonly #cached = new Map<string, CachedCertificateVerification>()
  #last: { readonly state: TrustState; readonly keys: string } | undefined

  constructor(trusted: () => TrustState) {
    this.#trusted = trusted
  }

  /** Decides whether one peer is admitted. Verifies signatures once for each set of admission keys, and checks revocations each time. */
  evaluateAdmission(announcer: AdmissionSubject): PeerAdmission {
    const state = this.#trusted()
    const { peer, epoch } = announcer
    const { excluded } = effectiveAdmissionRules(state)
    const exclusion = excluded.get(peer)
    if (exclusion !== undefined && epoch <= (exclusion.upToEpoch ?? Infinity)) return exclusionToAdmission(exclusion)
    const verification = announcer.verification ?? this.#findVerification(announcer)
    const admission = this.#verify(state, announcer, verification)
    if (admission.by === 'nothing') return admission
    if (isCertificateRevoked(state, admission)) return notAdmitted('CertificateRevoked', 'its certificate was revoked')
    if (admission.witness === undefined || !isPeerRevoked(state, admission.witness)) return admission
    // The witness of this certificate is revoked, so treat the certificate as unconfirmed. Otherwise an attacker with the witness's key
    // could confirm expired invitations for ever.
    const { witness: _, ...provisional } = admission
    return { ...provisional, untilMs: verification.provisionalUntilMs ?? 0 }
  }

  #findVerification(announcer: AdmissionSubject): CachedCertificateVerification {
    const text = certificateOf(announcer)
    if (text === undefined) return new CachedCertificateVerification()
    const digest = hash('sha256', `${announcer.peer} ${text}`, 'base64')
    const verification = this.#cached.get(digest) ?? new CachedCertificateVerification()
    if (this.#cached.size >= cachedVerificationsMax) this.#cached.clear()
    this.#cached.set(digest, verification)
    return verification
  }

  /** Brings `verification` up to date, and returns its result. */
  #verify(state: TrustState, announcer: AdmissionSubject, verification: CachedCertificateVerification): PeerAdmission {
    if (this.#last?.state !== state) this.#last = { state, keys: fingerprintKeys(state) }
    const { keys } = this.#last
    const isCurrent = verification.keys === keys
    if (isCurrent && verification.admission !== undefined) return verification.admission
    const keep = (admission: PeerAdmission, provisionalUntilMs?: number): PeerAdmission =>
      Object.assign(verification, { keys, admission, provisionalUntilMs }).admission
    const text = certificateOf(announcer)
    if (text === undefined) return keep(notAdmitted('NotAdmitted', 'it has presented no certificate'))
    const bytes = Buffer.from(text, 'base64')
    const verdict = isCurrent ? restoreCertificate(bytes, state.network) : verifyCertificate(state, bytes)
    if (verdict.verdict !== 'accept')
      return keep(notAdmitted(verdict.code, `its certificate is not valid: ${verdict.detail}`))
    if (verdict.value.peer !== announcer.peer)
      return keep(notAdmitted('NotAdmitted', 'its certificate is for another peer'))
    return keep(toPeerAdmission(verdict.value), verdict.value.confirmed?.provisional.expiresMs)
  }
}

function certificateOf({ certificate }: AdmissionSubject): string | undefined {
  return typeof certificate === 'function' ? certificate() : certificate
}

/**
 * Hashes the ids and threshold of the admission keys. The ids suffice, because a key's id is its hash. The fingerprint also covers the
 * release of Instar, because another release may verify more strictly.
 */
function fingerprintKeys(state: TrustState): string {
  const rules = [instarVersion, authorizedKeyIds(state, 'admission'), signatureThresholdOf(state, 'admission')]
  return hash('sha256', JSON.stringify(rules), 'base64url')
}

function exclusionToAdmission({ upToEpoch }: PeerExclusion): PeerAdmission {
  return upToEpoch === undefined
    ? notAdmitted('PeerRevoked', 'it was revoked')
    : notAdmitted('PeerGone', 'it was declared gone, and is ignored until it restarts')
}

function notAdmitted(code: string, reason: string): PeerAdmission {
  return { by: 'nothing', code, reason }
}

/** Converts a verified certificate to the form that the core uses. */
export function toPeerAdmission(certificate: Certificate): Extract<PeerAdmission, { by: 'certificate' }> {
  const { notBeforeMs, expiresMs, class: className, groups, serial, invitation, memberMs, confirmed } = certificate
  return {
    by: 'certificate',
    fromMs: notBeforeMs,
    untilMs: expiresMs,
    class: className,
    groups,
    serial,
    ...omitUndefined({ invitation, witness: confirmed?.by, memberMs: finiteOrUndefined(memberMs) })
  }
}

/**
 * Whether an admission is valid at the given time. Does not check the service class that the certificate names, because that would require
 * the list of versions.
 */
export function isAdmissionValid(admission: PeerAdmission, wallMs: number): boolean {
  return admission.by === 'certificate' && admission.fromMs <= wallMs && wallMs < admission.untilMs
}

/**
 * Treats a peer as a stranger if it first appears with a provisional certificate that has already expired. The holder of an expired
 * invitation can create any number of such backdated certificates. Without this check, these peers would appear as members with an expired
 * certificate, and operators would be asked to renew them.
 * @param before the admission that was recorded for the same peer so far
 */
export function rejectBackdatedAdmission(
  admission: PeerAdmission,
  before: PeerAdmission | undefined,
  wallMs: number
): PeerAdmission {
  if (admission.by === 'nothing' || before?.by === 'certificate' || wallMs < admission.untilMs) return admission
  const isProvisional = admission.invitation !== undefined && admission.witness === undefined
  return isProvisional ? notAdmitted('CertificateExpired', 'its invitation has expired') : admission
}
