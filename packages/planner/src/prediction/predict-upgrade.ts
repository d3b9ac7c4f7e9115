import { type AvailabilityGroup, effectiveRunningVersion, hasService, listAvailabilityGroups } from '@instar/core'
import {
  appendVersion,
  buildFutureSimulationChain,
  buildPastSimulationChain,
  type BundleManifest,
  cannotReachVersionInChannel,
  channelOf,
  channelsOf,
  classesAtVersion,
  classNameAtVersion,
  type ClassUpgrade,
  type CodeRef,
  computeBundleId,
  computeRollOutPosition,
  describeClassUpgrade,
  type Descriptor,
  findClassLineage,
  findClassUpgrade,
  formatDuration,
  formatShortPeerIds,
  InstarError,
  type InstarUpdate,
  isLaterRelease,
  isMoreThanOneMinorVersionAhead,
  isRepairUnreachable,
  listChannelUpgradePath,
  listDatabaseVolumes,
  listSchedulingFunctions,
  lowestServableVersion,
  omitUndefined,
  satisfiesInstarRequirement,
  serviceTraitsOf,
  sourceVersionOf,
  sourceVersionsOf,
  takesPartInRollOut,
  totalBundleBytes,
  toVersionState,
  type UpgradeDescription,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import { listCallerWarnings } from '../draft/affected-callers.js'
import { planChannelUpgradePaths, type ChannelUpgradePath } from '../draft/release-position.js'
import { describeNeededInstarUpdates } from '../roll-out/predictions.js'
import { isLocalPeerMemberWithService, type PeerProgress } from '../roll-out/roll-out.js'
import type { RollOutSimulationInit } from './planned-peer.js'
import { listNewPeerRequirements } from './requirements.js'
import { simulateRollOut, type RollOutPlan } from './simulate-roll-out.js'

/** What an upgrade will probably do at each peer, according to what the local peer knows now. */
export interface UpgradePlan {
  /** Lines of text that say what the members will do. Present only if the version is an update of Instar. */
  readonly update?: readonly string[]
  readonly version: number
  readonly title: string
  readonly classes: readonly ClassPlan[]
  readonly peers: readonly PeerPlan[]
  /** The predicted waves of the first release channel that has peers. */
  readonly rollOut: RollOutPlan
  /** The predicted waves of the other release channels, besides the channel that `rollOut` describes. */
  readonly furtherRollOuts?: ReadonlyArray<RollOutPlan & { readonly channel: string }>
  /** The upgrade paths of the members of each channel. Absent in a network without channels. */
  readonly paths?: readonly ChannelUpgradePath[]
  /** The requirements that this version adds for peers, such as a configuration value or a free port. */
  readonly requirements: readonly string[]
  /** Size of the local peer's state, if known. An upgrade that builds the new state beside the old one needs about this much extra disk space. */
  readonly stateBytes?: number
  readonly blockers: readonly string[]
  /** Risks for callers, and risks of upgrading the local peer. Warnings do not stop the upgrade. */
  readonly warnings?: readonly string[]
}

interface ClassPlan extends UpgradeDescription {
  readonly oldClass?: string
  readonly newClass: string
  /** The version that this class upgrade starts from. Present only if the upgrade supersedes other versions. */
  readonly from?: number
  readonly bundle: string
  readonly bundleBytes: number
  readonly disk: string
}

interface PeerPlan {
  readonly peer: string
  readonly class: string
  readonly running: number
  /** What the peer will do. `renumber` means that its class is unaffected, so only its version number changes. `revert` and `stay` mean that the release has no upgrade for it. */
  readonly will: 'upgrade' | 'renumber' | 'revert' | 'stay'
  /** Lowest and highest version that the peer serves before its upgrade. */
  readonly servesBefore: readonly [low: number, high: number]
  readonly servesAfter: readonly [low: number, high: number]
  readonly blockers: readonly string[]
}

/** The inputs of {@link predictUpgrade}. */
export interface UpgradePlanInit extends Pick<RollOutSimulationInit, 'decide' | 'signal'> {
  /** The descriptors of all published versions, in order. The upgrade that is being planned may already be among them. */
  readonly known: readonly Descriptor[]
  /** The groups that the admission rules define. */
  readonly groups: readonly AvailabilityGroup[]
  readonly status: PeerStatus
  readonly nowMs: number
  /** Whether `decide` can run this scheduling function. */
  readonly hasCode: (code: CodeRef) => boolean
}

/**
 * Predicts the effects of an upgrade.
 *
 * @throws InstarError ProposalOutdated if the upgrade does not follow the known versions
 */
export async function predictUpgrade(
  { descriptor, manifests }: { readonly descriptor: Descriptor; readonly manifests: readonly BundleManifest[] },
  init: UpgradePlanInit
): Promise<UpgradePlan> {
  const { known, status } = init
  const log = appendVersion(buildPrecedingLog(descriptor, known), descriptor)
  const sizes = new Map(manifests.map(each => [computeBundleId(each), totalBundleBytes(each)]))
  const self: KnownMember = { ...status, running: status.running.version, reachable: true, lastHeardMs: 0 }
  // Ignore announcements from peers that are not admitted (R21).
  const others = status.peers.filter(each => each.admitted)
  const members = status.joined ? [self, ...others] : others
  const serving = members.filter(hasService)
  const peers = (descriptor.instar === undefined ? serving : members).filter(each =>
    takesPartInRollOut(log, each, descriptor.version)
  )
  const [first = [], ...further] =
    descriptor.channels === undefined
      ? [peers]
      : channelsOf(descriptor)
          .map(channel => peers.filter(each => channelOf(each) === channel))
          .filter(each => each.length > 0)
  const furtherRollOuts = []
  for (const each of further)
    furtherRollOuts.push({ channel: channelOf(each[0] ?? {}), ...(await planRollOut(each, serving, log, init)) })
  const halted = status.trust.halts.map(each => each.version)
  const tooOld = describeNeededInstarUpdates(log, members, halted)
  return {
    version: descriptor.version,
    title: descriptor.title,
    ...(descriptor.instar && { update: [...describeUpdateOutcomes(descriptor.instar, peers), ...tooOld] }),
    classes: descriptor.classes.map(each => ({
      ...omitUndefined({ oldClass: each.oldClass }),
      newClass: each.newClass,
      ...omitUndefined({
        from: sourceVersionsOf(descriptor).length === 1 ? undefined : sourceVersionOf(each, descriptor.version)
      }),
      bundle: each.bundle,
      bundleBytes: sizes.get(each.bundle) ?? 0,
      disk: describeDiskUsage(each),
      ...describeClassUpgrade(each, {
        old: `version ${sourceVersionOf(each, descriptor.version)}`,
        new: `version ${descriptor.version}`
      })
    })),
    peers: [
      ...peers.map(each => planPeer(each, log, descriptor)),
      ...serving.filter(each => cannotReachVersionInChannel(log, each, descriptor.version)).map(planStay)
    ],
    rollOut: await planRollOut(first, serving, log, init),
    ...(further.length > 0 && { furtherRollOuts }),
    ...omitUndefined({ paths: planChannelUpgradePaths(log, serving) }),
    ...(isLocalPeerMemberWithService(status) && omitUndefined({ stateBytes: status.host.stateBytes })),
    warnings: [
      ...listCallerWarnings(log, serving),
      ...listDatabaseWarnings(descriptor),
      ...(status.joined ? (status.warnings ?? []) : [])
    ],
    requirements: listNewPeerRequirements(log, descriptor),
    blockers: [...tooOld, ...listNetworkBlockers(status, descriptor.supersedes)]
  }
}

/** Returns the scheduling functions of a version, without duplicates. */
export function listSchedulingFunctionRefs({ classes }: Descriptor): readonly CodeRef[] {
  const all = classes.flatMap(({ schedule }) => listSchedulingFunctions(schedule.strategy))
  return [...new Map(all.map(({ bundle, entry }) => [`${bundle}/${entry}`, { bundle, entry }])).values()]
}

/** Groups the members by what they will do with an update of Instar, and returns one line for each group. */
function describeUpdateOutcomes({ release }: InstarUpdate, members: readonly KnownMember[]): string[] {
  const byOutcome = Map.groupBy(members, ({ instar, selfUpdate, asks }) => {
    if (!isLaterRelease(release, instar)) return `Already on Instar ${instar}`
    if (selfUpdate === undefined) return `Not opted in, so staying on Instar ${instar}`
    return `Updating from Instar ${instar}${asks ? " after its operator's approval" : ''}, ${isMoreThanOneMinorVersionAhead(release, instar) ? 'but only through updates to the series in between' : 'with one restart of the service'}`
  })
  return [...byOutcome].map(([outcome, peers]) => `${outcome}: ${formatShortPeerIds(peers.map(each => each.peer))}.`)
}

function listDatabaseWarnings({ classes }: Descriptor): string[] {
  const programs = classes.map(each => each.program).filter(each => listDatabaseVolumes(each).length > 0)
  if (programs.length === 0) return []
  const stepsWarning =
    'Each peer runs the steps for itself. If peers share a database, convert it with --on-upgrade instead.'
  return [
    'A peer can rehearse only if its database is a PostgreSQL database that is bound as own, and that the peer can copy. At other peers, this release first runs during the switch.',
    ...(programs.some(each => each?.migrations !== undefined) ? [stepsWarning] : [])
  ]
}

function buildPrecedingLog({ version, network, previous }: Descriptor, known: readonly Descriptor[]): VersionLog {
  const log = known.slice(0, version - 1).reduce<VersionLog>(appendVersion, [])
  if (log.length === version - 1 && (log.at(-1)?.chainId ?? network) === previous) return log
  throw new InstarError(
    'ProposalOutdated',
    `The proposal for version ${version} does not follow the ${known.length} versions that this peer knows: build it again.`
  )
}

interface KnownMember extends Omit<PeerProgress, 'versions'> {
  readonly lastHeardMs: number
  readonly versions: ReadonlyArray<PeerProgress['versions'][number] & { held?: boolean }>
}

/** Predicts the waves of `members`. @param serving all members with a service, because a group can span channels */
async function planRollOut(
  members: readonly KnownMember[],
  serving: readonly KnownMember[],
  log: VersionLog,
  init: UpgradePlanInit
): Promise<RollOutPlan> {
  const version = log.length
  const { chainId, descriptor } = versionEntryOf(log, version)
  const missing = listSchedulingFunctionRefs(descriptor).find(code => !init.hasCode(code))
  if (missing !== undefined)
    return { waves: [], approvals: [], warnings: [`The waves cannot be shown without the code of ${missing.entry}.`] }
  const peers = members.map(({ peer, class: name, channel, groups, labels, running, reachable, asks }) => {
    const found = findClassLineage(log, name, running)
    const lineage = found && { ...found, ran: [running], channel }
    const facts = {
      peer,
      groups,
      labels,
      running,
      reachable,
      place: computeRollOutPosition(peer, chainId),
      load: 0,
      overstays: false
    }
    const className = (lineage && classNameAtVersion(log, lineage, version)) ?? name
    // A peer whose operator must approve each version (the policy `ask`) is marked as blocked, because the waves do not wait for that approval.
    return {
      facts: { ...facts, ...omitUndefined({ isBlocked: asks }), class: className },
      upgrade: lineage && running < version ? findClassUpgrade(log, lineage, version) : undefined
    }
  })
  const included = new Set(members)
  const others = serving.filter(each => !included.has(each))
  const replicas = peers.filter(each => serviceTraitsOf(each.upgrade).isReplicated).map(each => each.facts)
  const groups = [...Map.groupBy(replicas, each => each.class)]
    .map(([name, cluster]) => [...cluster, ...others.filter(each => each.class === name)].map(each => each.peer))
    .reduce(listAvailabilityGroups, init.groups)
  return simulateRollOut({
    version,
    nowMs: init.nowMs,
    createdMs: Date.parse(descriptor.createdAt),
    peers,
    others: others.flatMap(each =>
      each.reachable ? { peer: each.peer, getsRelease: takesPartInRollOut(log, each, version) } : []
    ),
    groups,
    ...omitUndefined({ signal: init.signal }),
    decide: init.decide
  })
}

function planPeer(peer: KnownMember, log: VersionLog, { version, runtime, reverts }: Descriptor): PeerPlan {
  const found = findClassLineage(log, peer.class, peer.running)
  const lineage = found === undefined ? undefined : { ...found, ran: [peer.running], channel: peer.channel }
  const upgrade = lineage === undefined ? undefined : findClassUpgrade(log, lineage, version)
  const low = peer.served?.[0] ?? peer.running
  const first = listChannelUpgradePath(log, channelOf(peer), peer.running).filter(each => each < version)
  const blockers = [
    ...(peer.reachable ? [] : [`silent for ${formatDuration(peer.lastHeardMs)}`]),
    ...(satisfiesInstarRequirement(runtime, peer.instar)
      ? []
      : [`it runs Instar ${peer.instar}, but the upgrade needs ${runtime}`]),
    ...first.map(each => describeEarlierVersion(each, peer))
  ]
  const { peer: id, class: className, running } = peer
  const place = { peer: id, class: className, running: effectiveRunningVersion(log, running, peer.instar) }
  if (lineage !== undefined && isRepairUnreachable(log, lineage, running, version)) {
    const servesAfter = [low, reverts === undefined ? running : version] as const
    const will = reverts === undefined ? 'stay' : 'revert'
    const losesData = reverts === 'snapshot' && classesAtVersion(log, running).get(peer.class)?.program !== undefined
    const approval = losesData || (reverts !== undefined && peer.asks) ? ["its operator's approval"] : []
    return { ...place, will, servesBefore: [low, running], servesAfter, blockers: [...approval, ...blockers] }
  }
  if (lineage === undefined || upgrade === undefined)
    return { ...place, will: 'renumber', servesBefore: [low, version], servesAfter: [low, version], blockers }
  const newer = [...first, version]
  const { endsAt = Infinity } = buildFutureSimulationChain(
    log,
    lineage,
    newer,
    buildPastSimulationChain(log, lineage, running, low)
  )
  const high = newer.findLast(each => each < endsAt) ?? running
  return {
    ...place,
    will: 'upgrade',
    servesBefore: [low, high],
    servesAfter: [Math.max(low, lowestServableVersion(log, lineage, version)), version],
    blockers: [...(peer.asks ? ["its operator's approval"] : []), ...blockers]
  }
}

function planStay({ peer, class: className, running, served }: KnownMember): PeerPlan {
  const serves = [served?.[0] ?? running, running] as const
  const blockers = [`no upgrade path from version ${running}`]
  return { peer, class: className, running, will: 'stay', servesBefore: serves, servesAfter: serves, blockers }
}

function describeEarlierVersion(version: number, { versions }: KnownMember): string {
  const at = versions.find(each => each.version === version)
  const held = at?.held === true ? ', held' : ''
  const reason = at?.reason === undefined ? '' : `: ${at.reason}`
  return `version ${version} comes first (${at === undefined ? 'not known there yet' : toVersionState(at.phase)}${held}${reason})`
}

function listNetworkBlockers(status: PeerStatus, superseded: readonly number[]): readonly string[] {
  const { trust, joined, limits = [], problemRecords } = status
  // Omit the problems of superseded versions, because this release resolves them.
  const problems = problemRecords.flatMap(({ version = 0, text }) => (superseded.includes(version) ? [] : text))
  const forks = trust.forks.map(each => `version ${each} is forked, so no peer upgrades to it or to a later version`)
  const down = limits
    .filter(each => each.limit > 0 && each.down.length >= each.limit)
    .map(
      each => `The other members of the group wait for those that count as down now: ${formatShortPeerIds(each.down)}.`
    )
  // Omit the local peer's own problems if it has not joined the network, because it then takes no part in the roll-out. An example is the
  // temporary peer of a build server.
  return [...forks, ...down, ...(joined ? problems : [])]
}

function describeDiskUsage(upgrade: ClassUpgrade): string {
  const { transform, back } = upgrade
  if (transform === 'none' && serviceTraitsOf(upgrade).takesSnapshot)
    return 'a snapshot of the files, which is kept as an old state'
  const descriptions: Readonly<Record<ClassUpgrade['transform'], string>> = {
    none: back === 'copy' ? 'a copy of the state until the commit' : 'nothing',
    whole: `a second state until the ${back === 'none' ? 'switch' : 'commit'}`,
    entries: `a second state, from before the upgrade until the ${back === 'none' ? 'switch' : 'commit'}`,
    mapping: 'a second state until the old version is retired'
  }
  return descriptions[transform]
}
