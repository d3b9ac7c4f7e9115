import {
  buildTrialReport,
  describeDivergence,
  describeMissingUpgradePath,
  describeUpgradeDeadline,
  effectiveRunningVersion,
  explainWhyNotAdmitted,
  findDivergedVersion,
  findGroupWithoutFreeSlot,
  findOperatorRestriction,
  findUnrunnableVersion,
  followedChannel,
  hasService,
  listApplicableGates,
  listPendingUpdates,
  listWaitsForPeers,
  type NamedGate,
  type Now,
  type PeerAdmission,
  type PeerState,
  rollbackTargetOf,
  silenceDurationMs,
  skipsEarlierVersion,
  usesChannels,
  type VersionProgress,
  type Wait,
  reportOpenLosses
} from '@instar/core'
import {
  cannotReachVersionInChannel,
  channelOf,
  classAtVersion,
  describeClassUpgrade,
  describeRollbackLoss,
  mayRollbackLoseWrites,
  describePhase,
  findClassUpgrade,
  formatDuration,
  fullTextOf,
  InstarError,
  isFailurePhase,
  newestVersionInChannel,
  omitUndefined,
  previousVersionOnUpgradePath,
  takeFirst,
  versionEntryOf
} from '@instar/formats'
import type { MethodFault } from '@instar/host'
import { explainRollbackFallback } from './rollback-fallback.js'
import { isNewPeerAwaitingFirstSync } from './admission-status.js'
import type { FacadeSummary, FaultSummary, GateExplanation, VersionExplanation, WhyReport } from '../schema/why.js'
import { formatLeaveGroupCommand } from './group-status.js'
import { formatMinuteRoundedUp, formatRevokeFailedPeersCommand } from './silent-peers.js'
import { formatVersionPhase, toTrialStatus } from './status.js'
import { listAnnouncedVersionsAndUpdates, listDisplayedVersions } from './update-progress.js'
import { buildWaitChain, toWaitEndTimeField } from './wait-chain.js'
import { resolveAnnouncedWaitReason, toDisplayPhase } from './format-status.js'

/**
 * Explains why this peer is in its current state. For another peer, the explanation uses what that peer has announced (R18). An upgrade may
 * be waiting for thousands of peers, so the report lists at most `limit` of them for each unmet precondition.
 *
 * @throws InstarError BadInput for an unknown peer
 */
export function buildWhyReport(
  state: Readonly<PeerState>,
  now: Now,
  faults: readonly MethodFault[],
  own: PeerAdmission,
  { peer, limit }: { readonly peer: string | undefined; readonly limit: number }
): WhyReport {
  if (peer !== undefined && peer !== state.config.peer) return explainRemotePeer(state, now, peer)
  const versions = listDisplayedVersions(state)
    .filter(({ version, phase }) => phase !== 'retired' && !(phase === 'committed' && version === state.running))
    .map(progress => explainOwnVersion(state, progress, now, limit))
  const stranger =
    own.by === 'nothing' && !isNewPeerAwaitingFirstSync(state)
      ? ` It is not admitted (${own.reason}), so other peers ignore its announcements. They send it no code.`
      : ''
  const { release } = listPendingUpdates(state).at(-1) ?? {}
  const update = release === undefined ? '' : ` It has not committed the update to Instar ${release}.`
  const summary = `${summariseOwnPeer(state, versions)}${update}${stranger}`
  const facades = listOwnFacades(state)
  return {
    peer: state.config.peer,
    self: true,
    summary,
    facades,
    versions,
    faults: faults.map(toFaultSummary),
    ...omitUndefined({ losses: reportOpenLosses(state) })
  }
}

function listOwnFacades({ host, log, lineage, running }: Readonly<PeerState>): FacadeSummary[] {
  if (host.status === 'down' || host.plan === undefined || lineage === undefined) return []
  const { past, object, future } = host.plan
  return [
    ...past.toReversed().map(({ revision, model }): FacadeSummary => ({ version: revision, role: 'past', model })),
    { version: object.version, role: 'object', state: classAtVersion(log, lineage, running).upgrade.state },
    ...future.map(({ revision, model }): FacadeSummary => ({ version: revision, role: 'future', model }))
  ]
}

/**
 * Describes which data the peer would lose if it rolled the version back, and which failures cause a rollback. Undefined if the version is
 * committed.
 */
export function describeRollbackCausesAndLosses(
  state: Readonly<PeerState>,
  progress: VersionProgress
): Pick<VersionExplanation, 'back' | 'backLosesWrites' | 'backLoss' | 'judged'> | undefined {
  const { version, phase } = progress
  if (state.lineage === undefined || phase === 'committed' || phase === 'retired') return undefined
  const upgrade = findClassUpgrade(state.log, state.lineage, version)
  if (upgrade === undefined) return undefined
  const failure = progress.trial?.failure
  const fallback = failure?.code === 'interrupted' ? failure.words : explainRollbackFallback(state, progress)
  const here = fallback === undefined ? upgrade : { ...upgrade, back: 'copy' as const }
  const before = usesChannels(state) ? previousVersionOnUpgradePath(state.log, state.lineage, version) : version - 1
  const old = skipsEarlierVersion(state, version) ? rollbackTargetOf(state, version) : before
  const names = { old: `version ${old}`, new: `version ${version}` }
  const description = describeClassUpgrade(here, names)
  return {
    back:
      fallback === undefined ? description.back : `${description.back}; this mode applies here, because ${fallback}`,
    backLosesWrites: mayRollbackLoseWrites(here),
    ...omitUndefined({ backLoss: mayRollbackLoseWrites(here) ? describeRollbackLoss(here, names) : undefined }),
    judged: description.health
  }
}

function toFaultSummary({
  className,
  version,
  role,
  method,
  kind,
  count,
  lastWallMs,
  cause,
  caller
}: MethodFault): FaultSummary {
  const last = new Date(lastWallMs).toISOString()
  return {
    class: className,
    version,
    ...omitUndefined({ role }),
    method,
    kind,
    count,
    last,
    cause,
    ...omitUndefined({ caller })
  }
}

function summariseOwnPeer(state: Readonly<PeerState>, versions: readonly VersionExplanation[]): string {
  if (state.damage !== undefined) return state.damage
  if (state.isWithoutService) return 'It runs no service, so it installs no version.'
  if (state.lineage === undefined) return 'It has not joined the network yet.'
  const diverged = findDivergedVersion(state)
  if (diverged !== undefined) return `It is diverged: ${describeDivergence(state, diverged)}.`
  const refused = findUnrunnableVersion(state)
  if (refused?.version === state.running) return refused.words
  const runs = effectiveRunningVersion(state.log, state.running, state.config.instar)
  const pending = versions.filter(({ version, phase }) => version > runs && phase !== 'committed')
  const onTrial = state.versions.get(state.running)?.phase === 'trial'
  if (onTrial) return `It runs version ${runs}, which is still on trial.`
  if (pending.length === 0) {
    const wait = describeMissingUpgradePath(state)
    if (wait !== undefined) return `It runs version ${runs}: ${wait}.`
    const stop = findOperatorRestriction(state, state.running + 1)
    const held = stop === undefined ? '' : ` The next version will wait: ${stop.reason}.`
    return `It runs version ${runs}, the newest that it knows${usesChannels(state) ? ` in the channel ${followedChannel(state)}` : ''}.${held}`
  }
  return `It runs version ${runs}; ${pending.length === 1 ? `version ${pending[0]?.version} is` : `${pending.length} versions are`} pending.`
}

function explainOwnVersion(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now,
  limit: number
): VersionExplanation {
  const { version } = progress
  const { phase, reason } = formatVersionPhase(state, progress, now)
  const { title } = versionEntryOf(state.log, version).descriptor
  const back = describeRollbackCausesAndLosses(state, progress)
  const trial = buildTrialReport(state, version, now)
  const deadline = describeUpgradeDeadline(state, progress, now)
  return {
    version,
    title,
    phase,
    ...back,
    ...omitUndefined({ trial: trial && toTrialStatus(trial) }),
    summary: reason ?? `It is ${describePhase(phase)}.`,
    ...omitUndefined({ deadline: deadline && { at: new Date(deadline.atMs).toISOString(), then: deadline.then } }),
    gates: listApplicableGates(state, progress, now).map(gate => explainGate(state, version, gate, now, limit))
  }
}

function explainGate(
  state: Readonly<PeerState>,
  version: number,
  { name: gate, wait, lookAgainAtMs = Infinity }: NamedGate,
  now: Now,
  limit: number
): GateExplanation {
  if (wait === undefined) return { gate, open: true, reason: 'open', waitsForCount: 0, waitsFor: [] }
  const { kind, peers = [] } = wait
  return {
    gate,
    open: false,
    reason: fullTextOf(wait.reason),
    ...omitUndefined({ kind }),
    ...toWaitEndTimeField(wait),
    waitsForCount: peers.length,
    waitsFor: takeFirst(peers, limit),
    ...(Number.isFinite(lookAgainAtMs) && { lookAgainAt: new Date(lookAgainAtMs).toISOString() }),
    ...((gate === 'schedule' || kind === 'failures') && buildWaitChain(state, version, takeFirst(peers, 1)[0], now)),
    ...describeEndOfWait(state, version, wait, now)
  }
}

/** Says when this peer will stop waiting for other peers. Announcements omit this deadline because it changes too often. */
function describeEndOfWait(
  state: Readonly<PeerState>,
  version: number,
  { gate, code, peers: awaited = [] }: Wait,
  now: Now
): Pick<GateExplanation, 'ends'> {
  const peers = [...awaited]
  if (peers.length === 0 || peers.includes(state.config.peer)) return {}
  const full = gate === 'limit' ? findGroupWithoutFreeSlot(state, now) : undefined
  if (full !== undefined)
    return {
      ends: `no deadline ends this wait; if they are permanently lost, ${formatLeaveGroupCommand(full.group, peers)} lets the roll-out continue without them`
    }
  if (gate === 'health')
    return code === 'failures'
      ? { ends: `if their reports are false, ${formatRevokeFailedPeersCommand(version, peers)} excludes all of them` }
      : {}
  const waits = listWaitsForPeers(state, now).filter(each => each.version === version)
  if (waits.length === 0) return {}
  const untilMs = Math.max(...waits.map(each => each.untilMs))
  return { ends: `for peers that stay silent it waits until ${formatMinuteRoundedUp(untilMs)} at the latest` }
}

function explainRemotePeer(state: Readonly<PeerState>, now: Now, peer: string): WhyReport {
  const found = [...state.roster.values()].filter(({ announcement }) => announcement.peer.endsWith(peer))
  const [entry] = found
  if (entry === undefined || found.length > 1) {
    const problem =
      found.length > 1
        ? `${found.length} peers end in "${peer}"; give more of the id`
        : `No peer "${peer}" is known here`
    throw new InstarError('BadInput', `${problem}. \`instar status --peers\` lists them.`)
  }
  const { announcement } = entry
  const exclusion = explainWhyNotAdmitted(state, entry, now)
  const stranger =
    exclusion === undefined
      ? ''
      : ` It is not admitted (${exclusion}): this peer ignores its announcements in decisions.`
  const lastHeardMs = silenceDurationMs(entry, now.monoMs)
  const versions = listAnnouncedVersionsAndUpdates(state.log, announcement).map((each): VersionExplanation => {
    const [{ version }, reason, phase] = [each, resolveAnnouncedWaitReason(state, each), toDisplayPhase(each)]
    const title = state.log[version - 1]?.descriptor.title ?? 'not known here'
    const phaseText = isFailurePhase(phase)
      ? `It failed there (${describePhase(phase)}).`
      : `It is ${describePhase(phase)} there.`
    return { version, title, phase, summary: reason ?? phaseText, gates: [] }
  })
  const silence = lastHeardMs === 0 ? 'it is up' : `it has been silent for ${formatDuration(lastHeardMs)}`
  const channel = announcement.channel === undefined ? '' : `follows the channel ${announcement.channel}, `
  const runs = hasService(announcement)
    ? `version ${effectiveRunningVersion(state.log, announcement.running.version, announcement.instar)}`
    : 'no service'
  const position = { channel: announcement.channel, running: announcement.running.version }
  const newest = newestVersionInChannel(state.log, channelOf(position)) ?? 0
  const missed =
    hasService(announcement) && cannotReachVersionInChannel(state.log, position, newest)
      ? ` It has no upgrade path to version ${newest}, the newest of the channel ${channelOf(position)}.`
      : ''
  const summary = `It has announced that it ${channel}runs ${runs} and knows versions up to ${announcement.newest}; ${silence}.${missed}${stranger}`
  return { peer: announcement.peer, self: false, lastHeardMs, summary, facades: [], versions, faults: [] }
}
