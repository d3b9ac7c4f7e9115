import type { PeerAdmission, PeerState } from '@instar/core'
import { defaultTokenLifetimeMs, isFailurePhase, isStoppedPhase, shortenPeerId, toIsoTime } from '@instar/formats'
import {
  effectiveAdmissionRules,
  listRolesNeedingRenewal,
  mayBeMissingRevocations,
  trustFreshUntilMs,
  type TrustState
} from '@instar/signer/internal'
import type { ExpiryStatus } from '../schema/status.js'
import type { ProblemRecord } from '../schema/problem.js'
import { selectSmallestItems } from './select-first.js'

// Lists the trust documents, tokens and memberships that expire. An entry is due for renewal a month before it expires, and stays due until
// a person renews or removes it. The signed timestamp is reported as due only during a roll-out, because at other times it is enough that
// the next release renews it.

const dayMs = 86_400_000
const renewalLeadMs = 31 * dayMs
/**
 * The signed timestamp is due for renewal this long before it expires. A peer that holds the signing keys for timestamps renews it earlier
 * than that.
 */
const timestampLeadMs = 2 * dayMs
const membersListedMax = 20
const renewCommand = 'instar network renew --keys <dir>'

/** Lists everything that expires, soonest first. @param own the admission of this peer */
export function listExpiries(
  trusted: TrustState,
  state: Readonly<PeerState>,
  own: PeerAdmission,
  wallMs: number
): ExpiryStatus[] {
  const timed = (atMs: number, aheadMs: number) => ({
    expires: toIsoTime(atMs),
    isDue: atMs - wallMs <= aheadMs,
    renew: renewCommand
  })
  const { roots, targets, halt, admission, timestamp } = trusted
  const all: ExpiryStatus[] = []
  for (const [name, held] of Object.entries({ root: roots.at(-1), targets, halt, admission }))
    if (held !== undefined)
      all.push({ kind: 'document', name, what: `the ${name} document`, ...timed(held.expiresMs, renewalLeadMs) })
  if (timestamp !== undefined) {
    const times = timed(timestamp.expiresMs, isRollingOut(state) ? timestampLeadMs : -Infinity)
    all.push({ kind: 'timestamp', name: 'timestamp', what: 'the timestamp', ...times })
  }
  for (const { name, expires, lifeMs = defaultTokenLifetimeMs } of effectiveAdmissionRules(trusted).tokens.values()) {
    const times = timed(Date.parse(expires), computeLeadMs(lifeMs))
    // `instar network renew` skips short-lived and expired tokens, because the authors may not want to extend them. So suggest the command
    // that renews this token by name.
    if (lifeMs < defaultTokenLifetimeMs || Date.parse(expires) <= wallMs)
      times.renew = `instar service token renew ${name} --keys <dir>`
    all.push({ kind: 'token', name, what: `the token ${name}`, ...times })
  }
  for (const { peer, untilMs, aheadMs } of listExpiringMembers(state, own))
    all.push({
      kind: 'member',
      name: peer,
      what: `the membership of ${shortenPeerId(peer)}`,
      ...timed(untilMs, aheadMs)
    })
  return all.sort((a, b) => Date.parse(a.expires) - Date.parse(b.expires))
}

/** Returns how long before its expiry an entry is due for renewal: a month, or half its lifetime if that is shorter. */
function computeLeadMs(lifeMs: number): number {
  return Math.min(renewalLeadMs, lifeMs / 2)
}

function isRollingOut({ versions, running }: Readonly<PeerState>): boolean {
  return [...versions.values()].some(({ version, phase }) =>
    version > running ? !isFailurePhase(phase) && !isStoppedPhase(phase) : phase === 'trial'
  )
}

/** Returns the members whose certificates are due for renewal soonest. */
function listExpiringMembers({ roster, config }: Readonly<PeerState>, own: PeerAdmission) {
  const limited = []
  for (const { announcement, admission } of [{ announcement: config, admission: own }, ...roster.values()]) {
    if (admission.by === 'nothing' || admission.untilMs === Infinity) continue
    const { fromMs, untilMs } = admission
    limited.push({ peer: announcement.peer, untilMs, aheadMs: computeLeadMs(untilMs - fromMs) })
  }
  return selectSmallestItems(limited, membersListedMax, (a, b) => a.untilMs - a.aheadMs - (b.untilMs - b.aheadMs))
}

const consequences: Readonly<Record<ExpiryStatus['kind'], string>> = {
  document: 'no upgrade starts',
  timestamp: 'this peer does not finish its upgrade',
  token: 'peers refuse the calls of clients with that token (`instar service token revoke` removes an unused one)',
  member: 'such a peer does not upgrade, and the others refuse its calls (`instar member gone` removes a lost peer)'
}

/** Returns problems for the entries that are due for renewal. Entries with the same consequence and remedy share one problem. */
export function listExpiryProblems(expiries: readonly ExpiryStatus[], wallMs: number): ProblemRecord[] {
  const due = expiries.filter(each => each.isDue)
  const isPast = ({ expires }: ExpiryStatus): boolean => Date.parse(expires) <= wallMs
  const groups = Map.groupBy(due, each => `${each.kind} ${isPast(each)} ${each.renew}`)
  return [...groups].flatMap(([subject, [first, ...others]]) => {
    if (first === undefined) return []
    const named = others.slice(0, 3).map(each => each.what)
    const also = named.length === 0 ? '' : `, and then ${named.join(', ')}${others.length > 3 ? ' and more' : ''}`
    const event = `At ${first.expires}, ${first.what} ${isPast(first) ? 'expired' : 'expires'}${also}`
    const text = `${event}. From then on, ${consequences[first.kind]}. Run \`${first.renew}\`.`
    return { code: 'expiry', subject, text }
  })
}

/**
 * Reports trust documents that are missing, or that a key rotation has made invalid. `listExpiries` does not report these problems, because
 * they have no expiry date.
 */
export function listStaleTrustDocumentProblems(trusted: TrustState, { log }: Readonly<PeerState>): string[] {
  if (log.length === 0 || trustFreshUntilMs(trusted) > 0 || mayBeMissingRevocations(trusted)) return []
  const roles = listRolesNeedingRenewal(trusted, 0)
  const remedy =
    roles.length === 0
      ? `a holder of the timestamp key signs a new timestamp (\`${renewCommand}\`)`
      : `the holders of the keys for ${roles.join(' and ')} sign the next document (\`instar network renew --role <role>\`)`
  return [`The trust metadata are stale: no upgrade starts until ${remedy}.`]
}
