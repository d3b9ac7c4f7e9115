import {
  classAt,
  defined,
  flawOfCertificate,
  isAdmitted,
  isAlone,
  toIsoTime,
  type Admission,
  type Now,
  type PeerState,
  shortPeer
} from '@instar/core'
import { toAdmission, type AdmissionService } from '@instar/network'
import { admissionOf, type Exclusion, type TrustState } from '@instar/signer'
import type { AdmissionStatus, CertificateStatus } from '../schema/status.js'

const dayMs = 86_400_000
/** The status warns operators when less than this share of a certificate's lifetime is left. */
const renewalShare = 0.25

const membersShownMax = 20

type OwnAdmission = Pick<AdmissionService, 'own' | 'ownAdmission'>
type ByCertificate = Extract<Admission, { by: 'certificate' }>

/** Builds the admission section of the status: whether this peer is admitted, its certificate, and the network's admission rules. */
export function admissionStatus(
  admission: OwnAdmission,
  trusted: TrustState,
  state: Readonly<PeerState>,
  wallMs: number
): AdmissionStatus {
  const { revoked, excluded, groups } = admissionOf(trusted)
  const own = admission.own()
  const reason = isNewcomer(state)
    ? 'it does not know yet which peers this network admits'
    : reasonOf(admission.ownAdmission(), state, wallMs)
  return {
    admitted: reason === undefined,
    ...defined({ reason, certificate: own && certificateStatus(toAdmission(own.certificate)) }),
    revoked: revoked.size,
    excluded: [...excluded.values()].filter(each => !hasReturned(each, state)).map(each => ({ ...each })),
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

/** Whether this peer is new and has not synced with a neighbour yet. Such a peer may lack the document that lists the admission rules. */
export function isNewcomer(state: Readonly<PeerState>): boolean {
  const { lineage, log, synced } = state
  return log.length === 0 || (lineage === undefined && !synced && !isAlone(state))
}

/** Whether a peer has restarted after the network declared it permanently gone. */
function hasReturned(
  { peer, upToEpoch = Infinity }: Exclusion,
  { config, epoch, roster }: Readonly<PeerState>
): boolean {
  return (peer === config.peer ? epoch : (roster.get(peer)?.announcement.epoch ?? 0)) > upToEpoch
}

function reasonOf(admission: Admission, state: Readonly<PeerState>, wallMs: number): string | undefined {
  if (admission.by === 'nothing') return admission.reason
  const { log, running } = state
  const runs = { class: className(state) ?? admission.class, running: { version: running } }
  return flawOfCertificate(log, runs, admission, wallMs)
}

/**
 * Lists admission problems: why this peer or other peers are not admitted, or will soon lose their admission. Each problem is one sentence
 * that says what the operator can do (R18).
 */
export function admissionProblems(status: AdmissionStatus, state: Readonly<PeerState>, now: Now): readonly string[] {
  if (isNewcomer(state)) return []
  const { admitted, certificate, reason = 'NotAdmitted' } = status
  if (!admitted && certificate !== undefined && now.wallMs < Date.parse(certificate.notBefore))
    return [
      `This peer is not admitted (${reason}), and its clock shows ${new Date(now.wallMs).toISOString()}: check the clocks here and on the machine that signed the certificate.`
    ]
  if (!admitted)
    return [
      `This peer is not admitted (${reason}): other peers send it no code, refuse its calls and ignore its announcements until ${remedyOf(status, state)}.`
    ]
  const missing = state.config.groups.filter(group => certificate?.groups.includes(group) === false)
  const groups =
    missing.length === 0
      ? []
      : [
          `This peer is configured for the groups ${missing.join(', ')}, but its certificate does not name them. It is not a member of them until ${admitCommand(status, state)}.`
        ]
  return [...renewal(status, state, now), ...groups]
}

function remedyOf(status: AdmissionStatus, state: Readonly<PeerState>): string {
  const { peer } = state.config
  const exclusion = status.excluded.find(each => each.peer === peer)
  if (exclusion === undefined) return admitCommand(status, state)
  return exclusion.upToEpoch === undefined
    ? `a holder of an admission key runs \`instar member revoke --undo ${peer} --keys <dir>\``
    : 'it starts again'
}

function admitCommand({ certificate }: AdmissionStatus, state: Readonly<PeerState>): string {
  const { peer, groups } = state.config
  const all = [...new Set([...(certificate?.groups ?? []), ...groups])].map(group => ` --group ${group}`)
  return `a holder of an admission key runs \`instar member admit ${peer} --class ${className(state) ?? '<name>'}${all.join('')} --keys <dir>\``
}

/** Warns about certificates that expire soon. Other peers' certificates are included, so that any peer's status shows all due renewals. */
function renewal({ certificate }: AdmissionStatus, state: Readonly<PeerState>, now: Now): readonly string[] {
  const own = certificate === undefined ? [] : [{ peer: state.config.peer, ...timesOf(certificate) }]
  const others = [...state.roster.values()].flatMap(entry => {
    const { admission, announcement, heardMonoMs } = entry
    // Leave out peers that have been silent for a long time. It does not matter if their certificates expire.
    const isSilent = now.monoMs - heardMonoMs > state.config.timing.departedAfterMs
    return admission.by === 'certificate' && !isSilent && isAdmitted(state, entry, now)
      ? [{ peer: announcement.peer, fromMs: admission.fromMs, untilMs: admission.untilMs }]
      : []
  })
  const ending = [...own, ...others]
    .filter(({ fromMs, untilMs }) => untilMs - now.wallMs <= renewalShare * (untilMs - fromMs))
    .sort((a, b) => a.untilMs - b.untilMs)
  const [first] = ending
  if (first === undefined) return []
  const { certificates, their } = named(ending, state.config.peer)
  return [
    `${certificates} at ${toIsoTime(first.untilMs)}, in ${leftWords(first.untilMs - now.wallMs)}: after that, other peers refuse ${their} calls and ignore ${their} announcements. A holder of an admission key renews every certificate that ends soon: \`instar member admit --all --keys <dir>\`.`
  ]
}

function named(
  ending: ReadonlyArray<{ readonly peer: string }>,
  self: string
): { readonly certificates: string; readonly their: string } {
  const names = ending.slice(0, 3).map(({ peer }) => (peer === self ? 'this peer' : shortPeer(peer)))
  if (ending.length === 1) return { certificates: `The certificate of ${names.join()} ends`, their: 'its' }
  const more = ending.length > names.length ? ` and ${ending.length - names.length} more` : ''
  return { certificates: `The certificates of ${names.join(', ')}${more} end soon, the first`, their: 'their' }
}

function leftWords(leftMs: number): string {
  return leftMs >= dayMs ? `${Math.floor(leftMs / dayMs)} d` : `${Math.max(1, Math.floor(leftMs / 3_600_000))} h`
}

function timesOf({ notBefore, expires }: CertificateStatus): { readonly fromMs: number; readonly untilMs: number } {
  return { fromMs: Date.parse(notBefore), untilMs: Date.parse(expires) }
}

function className({ config, lineage, log, running }: Readonly<PeerState>): string | undefined {
  return lineage === undefined ? config.className : classAt(log, lineage, running).className
}

/** Converts a certificate to the form in which the status shows it. */
export function certificateStatus(certificate: ByCertificate): CertificateStatus {
  const { serial, class: name, groups, fromMs, untilMs, invitation } = certificate
  return {
    serial,
    class: name,
    groups: [...groups],
    notBefore: toIsoTime(fromMs),
    expires: toIsoTime(untilMs),
    ...defined({ invitation })
  }
}
