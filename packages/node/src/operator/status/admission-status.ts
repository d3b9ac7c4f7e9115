import {
  hasJoined,
  type Now,
  type PeerAdmission,
  type PeerState,
  runsStandalone,
  validateCertificateForPeer
} from '@instar/core'
import { classAtVersion, omitUndefined, toIsoExpiry, toIsoTime } from '@instar/formats'
import { toPeerAdmission, type AdmissionService } from '@instar/network'
import {
  effectiveAdmissionRules,
  mayBeMissingRevocations,
  missingAdmissionPages,
  type PeerExclusion,
  type TrustState
} from '@instar/signer/internal'
import type { AdmissionStatus, CertificateStatus } from '../schema/status.js'

const membersShownMax = 20
/**
 * The maximum number of excluded peers for which the status shows the complete list. A peer is excluded if it is revoked, or declared
 * permanently gone. A single admission document cannot exclude more peers than this, unless it is split into pages.
 */
const excludedShownMax = 1000

type OwnAdmission = Pick<AdmissionService, 'ownCertificate' | 'ownAdmission'>
type ByCertificate = Extract<PeerAdmission, { by: 'certificate' }>

/** Builds the admission section of the status: whether this peer is admitted, its certificate, and the network's admission rules. */
export function buildAdmissionStatus(
  admission: OwnAdmission,
  trusted: TrustState,
  state: Readonly<PeerState>,
  wallMs: number
): AdmissionStatus {
  const { revoked, excluded, groups, support } = effectiveAdmissionRules(trusted)
  const own = admission.ownCertificate()
  const reason = isNewPeerAwaitingFirstSync(state)
    ? 'it does not know yet which peers this network admits'
    : explainNotAdmitted(admission.ownAdmission(), state, wallMs)
  return {
    admitted: reason === undefined,
    ...omitUndefined({ reason, certificate: own && toCertificateStatus(toPeerAdmission(own.certificate)) }),
    ...(support.has(state.config.peer) && { isMarked: true }),
    revoked: revoked.size,
    ...listExcluded([...excluded.values()], state),
    groups: [...groups.values()]
      .sort((a, b) => (a.group < b.group ? -1 : 1))
      .map(({ group, configuration, members, limit }) => ({
        group,
        configuration,
        membersCount: members.length,
        members: members.slice(0, membersShownMax),
        limit
      }))
  }
}

function listExcluded(
  all: readonly PeerExclusion[],
  state: Readonly<PeerState>
): Pick<AdmissionStatus, 'excluded' | 'excludedCounts'> {
  const excluded = all.filter(each => !hasReturned(each, state))
  if (excluded.length <= excludedShownMax) return { excluded }
  const own = excluded.filter(each => each.peer === state.config.peer)
  const { revoked = [], gone = [] } = Object.groupBy(excluded, each =>
    each.upToEpoch === undefined ? 'revoked' : 'gone'
  )
  return {
    // The `instar` command of release 0.4.0 must see all revocations in the main admission document. Otherwise it would declare those
    // revoked peers permanently gone. The truncated list still contains these revocations, because they come before the revocations in the
    // document's extra pages.
    excluded: [...new Set([...own, ...revoked.slice(0, excludedShownMax), ...gone.slice(0, membersShownMax)])],
    excludedCounts: { revoked: revoked.length, gone: gone.length }
  }
}

/**
 * The document with the admission rules can be split into pages. This function reports a page that this peer lacks, and describes the
 * consequence and the remedies.
 */
export function findMissingAdmissionPageProblem(trusted: TrustState): string | undefined {
  const [hash] = missingAdmissionPages(trusted)
  if (hash === undefined) return undefined
  const effect = mayBeMissingRevocations(trusted)
    ? 'may accept revoked peers, and starts no upgrade'
    : 'may wait for gone members'
  return `This peer lacks a page of the admission document, so it ${effect}. Connect it to another member. If no member has the page, run \`instar member revoke --undo ${hash} --keys <dir>\` at a long-standing member, which has stored the earlier removals.`
}

/**
 * Whether this peer is new and has not yet exchanged documents with any other peer. Such a peer may lack the document that lists the
 * admission rules.
 */
export function isNewPeerAwaitingFirstSync(state: Readonly<PeerState>): boolean {
  const { log, synced } = state
  return log.length === 0 || (!hasJoined(state) && !synced && !runsStandalone(state))
}

/** Whether a peer has restarted after the network declared it permanently gone. */
function hasReturned(
  { peer, upToEpoch = Infinity }: PeerExclusion,
  { config, epoch, roster }: Readonly<PeerState>
): boolean {
  return (peer === config.peer ? epoch : (roster.get(peer)?.announcement.epoch ?? 0)) > upToEpoch
}

function explainNotAdmitted(admission: PeerAdmission, state: Readonly<PeerState>, wallMs: number): string | undefined {
  if (admission.by === 'nothing') return admission.reason
  const { log, running } = state
  const runs = { class: className(state) ?? admission.class, running: { version: running } }
  return validateCertificateForPeer(log, runs, admission, wallMs)
}

/**
 * Reports that this peer is not admitted to the network, or is not admitted to a group that its configuration names. The message gives the
 * reason, and says what the operator can do (R18).
 */
export function listAdmissionProblems(
  status: AdmissionStatus,
  state: Readonly<PeerState>,
  now: Now
): readonly string[] {
  if (isNewPeerAwaitingFirstSync(state)) return []
  const { admitted, certificate, reason = 'NotAdmitted' } = status
  if (!admitted && certificate !== undefined && now.wallMs < Date.parse(certificate.notBefore))
    return [
      `This peer is not admitted (${reason}), and its clock shows ${new Date(now.wallMs).toISOString()}: check the clocks here and on the machine that signed the certificate.`
    ]
  if (!admitted)
    return [
      `This peer is not admitted (${reason}): other peers send it no code, refuse its calls and ignore its announcements until ${describeRemedy(status, state)}.`
    ]
  const missing = state.config.groups.filter(group => certificate?.groups.includes(group) === false)
  return missing.length === 0
    ? []
    : [
        `This peer is configured for the groups ${missing.join(', ')}, but its certificate does not name them. It is not a member of them until ${formatAdmitCommand(status, state)}.`
      ]
}

function describeRemedy(status: AdmissionStatus, state: Readonly<PeerState>): string {
  const { peer } = state.config
  const exclusion = status.excluded.find(each => each.peer === peer)
  if (exclusion === undefined) return formatAdmitCommand(status, state)
  return exclusion.upToEpoch === undefined
    ? `a holder of an admission key runs \`instar member revoke --undo ${peer} --keys <dir>\``
    : 'it starts again'
}

function formatAdmitCommand({ certificate }: AdmissionStatus, state: Readonly<PeerState>): string {
  const { peer, groups } = state.config
  const all = [...new Set([...(certificate?.groups ?? []), ...groups])].map(group => ` --group ${group}`)
  return `a holder of an admission key runs \`instar member admit ${peer} --class ${className(state) ?? '<name>'}${all.join('')} --keys <dir>\``
}

function className({ config, lineage, log, running }: Readonly<PeerState>): string | undefined {
  return lineage === undefined ? config.className : classAtVersion(log, lineage, running).className
}

/** Converts a certificate to the form in which the status shows it. */
export function toCertificateStatus(certificate: ByCertificate): CertificateStatus {
  const { serial, class: name, groups, fromMs, untilMs, invitation, witness, memberMs } = certificate
  return {
    serial,
    class: name,
    groups: [...groups],
    notBefore: toIsoTime(fromMs),
    ...omitUndefined({ expires: toIsoExpiry(untilMs), memberMs, invitation, witness })
  }
}
