import {
  awaitedGroup,
  defined,
  classAt,
  deadlineOf,
  divergedAt,
  divergedWords,
  localStopOf,
  entryOf,
  firstOf,
  gatesInForce,
  reasonCodeOf,
  InstarError,
  isFailurePhase,
  isStopped,
  peerWaits,
  exclusionReason,
  refusedVersion,
  trialReport,
  upgradeAt,
  isOnSameState,
  upgradeWords,
  waitedForBySchedule,
  durationWords,
  phaseWords,
  silentForMs,
  pendingUpdates,
  serviceHaltOf,
  adviceHere,
  updateAt,
  versionInUse,
  wholeWords,
  hasService,
  type Admission,
  type GateState,
  type Now,
  type PeerState,
  type VersionProgress,
  channelOf,
  channelWaitOf,
  missesVersion,
  newestOf,
  isOffPath,
  ownChannel,
  usesChannels,
  versionBefore,
  followsSkip,
  planSkips,
  rollbackTargetOf,
  obstacleToApproval
} from '@instar/core'
import type { Fault } from '@instar/host'
import { fallbackReason } from '@instar/program'
import { isNewcomer } from './admission-status.js'
import type { FacadeReason, FaultReason, GateReason, VersionReason, Why } from '../schema/why.js'
import { leaveCommand } from './group-status.js'
import { revokeCommand, until } from './silent-peers.js'
import { shownPhase, toTrialStatus } from './status.js'
import { announcedVersions, shownVersions } from './updates-shown.js'
import { untilOf, waitChain } from './wait-chain.js'
import { phaseForUsers, currentReason } from './status-words.js'

/**
 * Explains why this peer is in its current state. For another peer, uses what that peer has announced (R18). Each gate lists at most `limit`
 * peers, because an upgrade may be waiting for thousands.
 *
 * @throws InstarError BadInput for an unknown peer
 */
export function whyOf(
  state: Readonly<PeerState>,
  now: Now,
  faults: readonly Fault[],
  own: Admission,
  { peer, limit }: { readonly peer: string | undefined; readonly limit: number }
): Why {
  if (peer !== undefined && peer !== state.config.peer) return whyThere(state, now, peer)
  const versions = shownVersions(state)
    .filter(({ version, phase }) => phase !== 'retired' && !(phase === 'committed' && version === state.running))
    .map(progress => reasonHere(state, progress, now, limit))
  const stranger =
    own.by === 'nothing' && !isNewcomer(state)
      ? ` It is not admitted (${own.reason}), so other peers ignore its announcements. They send it no code.`
      : ''
  const { release } = pendingUpdates(state).at(-1) ?? {}
  const update = release === undefined ? '' : ` It has not committed the update to Instar ${release}.`
  const summary = `${summaryHere(state, versions)}${update}${stranger}`
  const facades = facadesHere(state)
  return { peer: state.config.peer, self: true, summary, facades, versions, faults: faults.map(toReason) }
}

function facadesHere({ host, log, lineage, running }: Readonly<PeerState>): FacadeReason[] {
  if (host.status === 'down' || host.plan === undefined || lineage === undefined) return []
  const { past, object, future } = host.plan
  return [
    ...past.toReversed().map(({ revision, model }): FacadeReason => ({ version: revision, role: 'past', model })),
    { version: object.version, role: 'object', state: classAt(log, lineage, running).upgrade.state },
    ...future.map(({ revision, model }): FacadeReason => ({ version: revision, role: 'future', model }))
  ]
}

/**
 * Describes what the peer would lose if it rolled the version back, and which failures cause a rollback. Undefined if the version is
 * committed.
 */
export function rollbackTerms(
  state: Readonly<PeerState>,
  progress: VersionProgress
): Pick<VersionReason, 'back' | 'backLosesWrites' | 'judged'> | undefined {
  const { version, phase } = progress
  if (state.lineage === undefined || phase === 'committed' || phase === 'retired') return undefined
  const upgrade = upgradeAt(state.log, state.lineage, version)
  if (upgrade === undefined) return undefined
  const failure = progress.trial?.failure
  const fallback = failure?.code === 'interrupted' ? failure.words : fallbackReason(state, progress)
  const here = fallback === undefined ? upgrade : { ...upgrade, back: 'copy' as const }
  const before = usesChannels(state) ? versionBefore(state.log, state.lineage, version) : version - 1
  const old = followsSkip(state, version) ? rollbackTargetOf(state, version) : before
  const words = upgradeWords(here, { old: `version ${old}`, new: `version ${version}` })
  return {
    back: fallback === undefined ? words.back : `${words.back}; this mode applies here, because ${fallback}`,
    backLosesWrites: here.back === 'exact' ? !isOnSameState(here) : here.back !== 'none',
    judged: words.health
  }
}

function toReason({ className, version, role, method, kind, count, lastWallMs, cause, caller }: Fault): FaultReason {
  const last = new Date(lastWallMs).toISOString()
  return { class: className, version, ...defined({ role }), method, kind, count, last, cause, ...defined({ caller }) }
}

function summaryHere(state: Readonly<PeerState>, versions: readonly VersionReason[]): string {
  if (state.damage !== undefined) return state.damage
  if (state.isWithoutService) return 'It runs no service, so it installs no version.'
  if (state.lineage === undefined) return 'It has not joined the network yet.'
  const diverged = divergedAt(state)
  if (diverged !== undefined) return `It is diverged: ${divergedWords(state, diverged)}.`
  const refused = refusedVersion(state)
  if (refused?.version === state.running) return refused.words
  const runs = versionInUse(state.log, state.running, state.config.instar)
  const pending = versions.filter(({ version, phase }) => version > runs && phase !== 'committed')
  const onTrial = state.versions.get(state.running)?.phase === 'trial'
  if (onTrial) return `It runs version ${runs}, which is still on trial.`
  if (pending.length === 0) {
    const wait = channelWaitOf(state)
    if (wait !== undefined) return `It runs version ${runs}: ${wait}.`
    const stop = localStopOf(state, state.running + 1)
    const held = stop === undefined ? '' : ` The next version will wait: ${stop.reason}.`
    return `It runs version ${runs}, the newest that it knows${usesChannels(state) ? ` in the channel ${ownChannel(state)}` : ''}.${held}`
  }
  return `It runs version ${runs}; ${pending.length === 1 ? `version ${pending[0]?.version} is` : `${pending.length} versions are`} pending.`
}

function reasonHere(state: Readonly<PeerState>, progress: VersionProgress, now: Now, limit: number): VersionReason {
  const { version } = progress
  const { phase, reason } = shownPhase(state, progress)
  const { title } = entryOf(state.log, version).descriptor
  const back = rollbackTerms(state, progress)
  const trial = trialReport(state, version, now.monoMs)
  const deadline = deadlineOf(state, progress, now)
  return {
    version,
    title,
    phase,
    ...back,
    ...defined({ trial: trial && toTrialStatus(trial) }),
    summary: blockedWords(state, progress) ?? reason ?? `It is ${phaseWords(phase)}.`,
    ...defined({ deadline: deadline && { at: new Date(deadline.atMs).toISOString(), then: deadline.then } }),
    gates: gatesInForce(state, progress, now).map(gate => ({
      ...gateReason(gate.name, withAllPeers(state, progress, gate.state, now), progress, limit),
      ...(gate.state.open || (gate.name !== 'schedule' && gate.state.cause.kind !== 'failures')
        ? {}
        : waitChain(state, version, firstOf(gate.state.waitsFor, 1)[0], now)),
      ...endOfWait(state, version, gate.state, now)
    }))
  }
}

/** Peers install versions in order (R4). Returns which earlier version keeps this one from being installed, if there is one. */
function blockedWords(state: Readonly<PeerState>, { version, phase, reason }: VersionProgress): string | undefined {
  // An update of Instar waits for no earlier version.
  if (version <= state.running || isStopped(phase) || isFailurePhase(phase) || updateAt(state.log, version))
    return undefined
  for (let earlier = state.running; earlier < version; earlier++) {
    const progress = state.versions.get(earlier)
    if (progress === undefined || progress.phase === 'committed' || isOffPath(state, earlier)) continue
    if (planSkips(state, version).get(earlier) === version && obstacleToApproval(state, version) === undefined)
      return `Version ${earlier} comes first. \`instar peer approve ${version}\` skips it.`
    const hasFailed = isFailurePhase(progress.phase) || progress.trial?.failure !== undefined
    const cause = hasFailed ? 'has failed here' : serviceHaltOf(state, earlier) && 'is halted'
    if (cause !== undefined) return adviceHere(state, { code: 'blocksLater', version: earlier, cause }).text
    if (earlier > state.running && reason === undefined && state.walk === undefined)
      return `Version ${earlier} comes first (${wholeWords(progress.reason) ?? phaseWords(progress.phase)}).`
  }
  return undefined
}

/**
 * A schedule's decision lists only a sample of the peers that it waits for. This function lists all of them, so that one `instar member
 * revoke --blocking` can exclude them.
 */
function withAllPeers(state: Readonly<PeerState>, progress: VersionProgress, gate: GateState, now: Now): GateState {
  if (gate.open || gate.rule !== 'R15' || progress.schedule?.decision !== 'wait') return gate
  return { ...gate, waitsFor: waitedForBySchedule(state, progress, now) }
}

function gateReason(gate: GateReason['gate'], state: GateState, progress: VersionProgress, limit: number): GateReason {
  if (state.open) return { gate, open: true, reason: 'open', waitsForCount: 0, waitsFor: [] }
  // Omit the schedule's next evaluation time while the `settled` check is the cause, because that check polls at its own, shorter interval.
  const isScheduled = gate === 'schedule' && reasonCodeOf(state.why) !== 'unsettled'
  const lookAgainAtMs = (isScheduled ? progress.schedule?.lookAgainAtMs : undefined) ?? Infinity
  return {
    gate,
    open: false,
    reason: wholeWords(state.why),
    kind: state.cause.kind,
    ...untilOf(state.cause),
    waitsForCount: state.waitsFor.length,
    waitsFor: firstOf(state.waitsFor, limit),
    ...(Number.isFinite(lookAgainAtMs) && { lookAgainAt: new Date(lookAgainAtMs).toISOString() })
  }
}

/** Says when this peer will stop waiting for other peers. Announcements omit this deadline because it changes too often. */
function endOfWait(state: Readonly<PeerState>, version: number, gate: GateState, now: Now): Pick<GateReason, 'ends'> {
  if (gate.open) return {}
  const peers = [...gate.waitsFor]
  if (peers.length === 0 || peers.includes(state.config.peer)) return {}
  const full = gate.gate === 'limit' ? awaitedGroup(state, now) : undefined
  if (full !== undefined)
    return {
      ends: `no deadline ends this wait; if they are permanently lost, ${leaveCommand(full.group, peers)} lets the roll-out continue without them`
    }
  if (gate.gate === 'health')
    return gate.cause.kind === 'failures'
      ? { ends: `if their reports are false, ${revokeCommand(version, peers)} excludes all of them` }
      : {}
  const waits = peerWaits(state, now).filter(each => each.version === version)
  if (waits.length === 0) return {}
  const untilMs = Math.max(...waits.map(each => each.untilMs))
  return { ends: `for peers that stay silent it waits until ${until(untilMs)} at the latest` }
}

function whyThere(state: Readonly<PeerState>, now: Now, peer: string): Why {
  const found = [...state.roster.values()].filter(({ announcement }) => announcement.peer.endsWith(peer))
  const [entry] = found
  if (entry === undefined || found.length > 1) {
    const flaw =
      found.length > 1
        ? `${found.length} peers end in "${peer}"; give more of the id`
        : `No peer "${peer}" is known here`
    throw new InstarError('BadInput', `${flaw}. \`instar status --peers\` lists them.`)
  }
  const { announcement } = entry
  const strange = exclusionReason(state, entry, now)
  const stranger =
    strange === undefined ? '' : ` It is not admitted (${strange}): this peer ignores its announcements in decisions.`
  const lastHeardMs = silentForMs(entry, now.monoMs)
  const versions = announcedVersions(state.log, announcement).map((each): VersionReason => {
    const [{ version }, reason, phase] = [each, currentReason(state, each), phaseForUsers(each)]
    const title = state.log[version - 1]?.descriptor.title ?? 'not known here'
    const standing = isFailurePhase(phase)
      ? `It failed there (${phaseWords(phase)}).`
      : `It is ${phaseWords(phase)} there.`
    return { version, title, phase, summary: reason ?? standing, gates: [] }
  })
  const silence = lastHeardMs === 0 ? 'it is up' : `it has been silent for ${durationWords(lastHeardMs)}`
  const channel = announcement.channel === undefined ? '' : `follows the channel ${announcement.channel}, `
  const runs = hasService(announcement)
    ? `version ${versionInUse(state.log, announcement.running.version, announcement.instar)}`
    : 'no service'
  const position = { channel: announcement.channel, running: announcement.running.version }
  const newest = newestOf(state.log, channelOf(position)) ?? 0
  const missed =
    hasService(announcement) && missesVersion(state.log, position, newest)
      ? ` It has no upgrade path to version ${newest}, the newest of the channel ${channelOf(position)}.`
      : ''
  const summary = `It has announced that it ${channel}runs ${runs} and knows versions up to ${announcement.newest}; ${silence}.${missed}${stranger}`
  return { peer: announcement.peer, self: false, lastHeardMs, summary, facades: [], versions, faults: [] }
}
