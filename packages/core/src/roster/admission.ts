import { toIsoTime } from '../codec/iso-time.js'
import { findLineage, type VersionLog } from '../version-log/version-log.js'

/** Whether a peer's announcements affect decisions, and why (R21). The calling code derives this from the signed admission documents. */
export type Admission =
  /** The peer has a valid certificate, and is admitted from `fromMs` to `untilMs` (wall clock), even while it is silent (§14). */
  | {
      readonly by: 'certificate'
      readonly fromMs: number
      /** Infinity for a peer that is a member until it is revoked. */
      readonly untilMs: number
      /** The name of the class for which the certificate is valid. It can be a former name, because upgrades can rename a class. */
      readonly class: string
      readonly groups: readonly string[]
      readonly serial: string
      /** The serial number of the invitation with which the peer obtained its certificate. */
      readonly invitation?: string
      /** The peer that has confirmed the use of the invitation. Without it, the certificate expires with the invitation. */
      readonly witness?: string
      /** The length of a limited membership. */
      readonly memberMs?: number
    }
  /** The peer is not admitted. It can connect and sync, but cannot call, and its announcements have no effect on decisions. */
  | { readonly by: 'nothing'; readonly code: string; readonly reason: string }

/**
 * The class of a member without a service. No release may define it, so Instar 0.2.0 sees a class that it does not know, and leaves the
 * member out of its waves too.
 */
export const noClass = 'none'

/** Whether a peer runs a service, according to its announcement, its status or its certificate. */
export function hasService(peer: { readonly class: string }): boolean {
  return peer.class !== noClass
}

/** The class and version that a peer announces. */
interface Runs {
  readonly class: string
  readonly running: { readonly version: number }
}

/** Explains why a certificate is not currently valid for a peer of this class. Returns undefined if the certificate is valid. */
export function flawOfCertificate(
  log: VersionLog,
  runs: Runs,
  certificate: Extract<Admission, { by: 'certificate' }>,
  wallMs: number
): string | undefined {
  if (wallMs < certificate.fromMs) return `its certificate is not valid before ${toIsoTime(certificate.fromMs)}`
  if (wallMs >= certificate.untilMs) return `its certificate expired at ${toIsoTime(certificate.untilMs)}`
  return isOfClass(log, runs, certificate.class)
    ? undefined
    : `its certificate is for class ${certificate.class}, and it runs ${runs.class}`
}

/**
 * Whether two class names can refer to the same class. Also true if a name is unknown, because it may come from a version that this peer
 * has not received yet.
 */
export function isOfClass(log: VersionLog, { class: name, running }: Runs, certified: string): boolean {
  if (name === certified) return true
  if (name === noClass || certified === noClass) return false
  const runs = findLineage(log, name, running.version)
  const may = findLineage(log, certified)
  return runs === undefined || may === undefined || (runs.since === may.since && runs.className === may.className)
}
