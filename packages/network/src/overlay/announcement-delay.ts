// Every peer verifies every announcement, so a member of a large network should announce a release only three times: ready, upgrading and
// committed. All other changes are delayed, and are usually sent as part of one of these three announcements. A member's *rank* is the
// number of live peers ahead of it in the roll-out. The members with the lowest rank have the shortest delays, because all others wait for
// them, and operators watch them (§13).

import {
  comparePhases,
  isSwitchingOrOnTrial,
  listFailedOrInconclusiveVersions,
  selectDecisionRelevantFields,
  type AnnouncementContent,
  type Phase
} from '@instar/formats'

type Progress = AnnouncementContent['versions'][number]

/** For each kind of change, a function that selects the relevant fields of an announcement. A change has the first kind whose fields differ. */
const fieldsByChangeKind = {
  /**
   * The member begins or ends an upgrade, fails, or stops serving. If its group limits how many members may be down, every change of its
   * status is urgent too.
   */
  urgent: content => [
    [content.floor, content.updates?.committed, content.served === undefined, content.slot],
    listFailedOrInconclusiveVersions(content).map(({ version, phase, afterResume, isExcused }) => [
      version,
      phase,
      afterResume,
      isExcused
    ]),
    listCoarseStatuses(
      content,
      ({ phase }) => isSwitchingOrOnTrial(phase) || phase === 'committed' || content.slot !== undefined
    ),
    content.slot && [content.running, content.served]
  ],
  /** All members make this change at about the same time: a version is ready, blocked, paused, stopped or retired. */
  shared: content => [content.served, listCoarseStatuses(content, () => true)],
  /**
   * The member makes progress on a version that is not ready yet. Becoming blocked at this stage is such a change too, because a slow
   * download blocks many peers at the same time, and usually ends soon.
   */
  step: content => listProgress(content).flatMap(each => (isReady(each) ? [] : [selectDecisionRelevantFields(each)])),
  /** A field has changed that no other kind of change covers, such as the labels. */
  slow: ({ versions, updates: _, ...content }) => [
    Object.entries(content).filter(([key]) => !detailFields.has(key)),
    versions.map(each => each.keepsCrashing),
    // Include the load only for a member of a group, because a scheduling function reads the load of the peers in its own groups.
    content.groups.length > 0 && content.load
  ],
  /** The trial has begun, the load has changed, or a field that is only displayed has changed. */
  detail: ({ steps: _, ...content }) => ({
    ...content,
    updates: undefined,
    versions: listProgress(content).map(({ reason: _reason, wait: _wait, code, phase, ...rest }) => [
      phase === 'waiting' ? 'introduced' : phase,
      code === 'evaluating' ? undefined : code,
      rest
    ])
  }),
  /** Only the reason why the peer waits has changed. Each commit in the network changes that reason at every waiting peer. */
  explanation: content => content
} satisfies Record<string, (content: AnnouncementContent) => unknown>

/** The kind of a change in this peer's announcement. It determines how long the announcement may be delayed. */
export type AnnouncementChangeKind = keyof typeof fieldsByChangeKind

const detailFields: ReadonlySet<string> = new Set<keyof AnnouncementContent>([
  'running',
  'accepted',
  'load',
  'coverage',
  'differences',
  'steps'
])

/** Returns the kind of a change, or undefined if both contents are equal. */
export function classifyAnnouncementChange(
  before: AnnouncementContent | undefined,
  after: AnnouncementContent
): AnnouncementChangeKind | undefined {
  return (Object.keys(fieldsByChangeKind) as AnnouncementChangeKind[]).find(change =>
    differsIn(fieldsByChangeKind[change], before, after)
  )
}

/**
 * Whether two announcements differ in a field that peers check before they upgrade, such as the phase of a version. Such a change may be
 * announced under the higher rate limit for urgent changes.
 */
export function isGateRelevantChange(before: AnnouncementContent | undefined, after: AnnouncementContent): boolean {
  return differsIn(
    each => [each.running, each.served, each.channel, listProgress(each).map(selectDecisionRelevantFields)],
    before,
    after
  )
}

/** With at most this many other peers, announcements are so cheap that none is delayed. */
const smallNetworkPeersMax = 4
/**
 * When all members make the same change, this delay spreads their announcements out to 500 a second. The longest delay stays below
 * `unreadyPeerGraceMs`, the time after which a wave skips a peer that is not ready.
 */
const sharedDelay = { msPerPeer: 2, msMax: 20_000 }
const stepDelay = { msPerPeer: 1000, msMax: 60_000 }
const detailDelay = { msPerRank: 10_000, msMax: 20 * 60_000 }
const explanationMsPerPeer = 3000

/**
 * Returns how many milliseconds to delay the announcement of a change, so that a later change can replace it.
 * @param position the member's position in the roll-out, from 0 to 1
 */
export function computeAnnouncementDelayMs(
  change: AnnouncementChangeKind,
  livePeers: number,
  position: number
): number {
  const peers = Math.max(0, livePeers - smallNetworkPeersMax)
  const stepMs = Math.min(stepDelay.msMax, peers * stepDelay.msPerPeer)
  const explanationMs = peers * explanationMsPerPeer
  const byRankMs = Math.max(stepMs, Math.round(position * peers * detailDelay.msPerRank))
  switch (change) {
    case 'urgent':
    case 'slow':
      return 0
    case 'shared':
      return Math.round(position * Math.min(sharedDelay.msMax, peers * sharedDelay.msPerPeer))
    case 'step':
      return stepMs
    case 'detail':
      return Math.min(byRankMs, detailDelay.msMax, explanationMs)
    case 'explanation':
      return explanationMs
  }
}

function differsIn(
  select: (content: AnnouncementContent) => unknown,
  before: AnnouncementContent | undefined,
  after: AnnouncementContent
): boolean {
  return before === undefined || JSON.stringify(select(before)) !== JSON.stringify(select(after))
}

/** Maps a phase to another phase that the schedules of other peers treat in the same way. */
const equivalentPhases: Partial<Record<Phase, Phase>> = {
  waiting: 'introduced',
  draining: 'preparing',
  transforming: 'preparing',
  activating: 'preparing',
  trial: 'preparing'
}

/** Returns a coarse status for each selected version: only whether it is ready, upgrading, committed, failed, stopped or blocked. */
function listCoarseStatuses(content: AnnouncementContent, isSelected: (progress: Progress) => boolean): unknown[] {
  return listProgress(content)
    .filter(each => isReady(each) && isSelected(each))
    .map(each => selectDecisionRelevantFields({ ...each, phase: equivalentPhases[each.phase] ?? each.phase }))
}

function listProgress({ versions, updates }: AnnouncementContent): Progress[] {
  return [...versions, ...(updates?.versions ?? [])]
}

function isReady({ phase }: Progress): boolean {
  return comparePhases(phase, 'introduced') >= 0
}
