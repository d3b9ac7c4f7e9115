import type { PeerAdmission } from '@instar/core'
import { listFailedOrInconclusiveVersions, omitUndefined, type Announcement } from '@instar/formats'
import { envelopeBytesMax, readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import type { AnnouncementService } from '../overlay/announcements.js'
import { computeRosterBucketIndex, hashRosterStamps, type RosterStamp } from './digest.js'
import {
  failureReportsPerRequestMax,
  rosterStampsPerMessageMax,
  syncPageBytesMax,
  type RosterCompareRequest,
  type RosterCompareResponse
} from './messages.js'

type ReceivedAnnouncement = ReturnType<AnnouncementService['passedOn']>[number]

/** Returns the tuple that stands for an announcement when two rosters are compared. */
export function toRosterStamp({
  statement: { peer, epoch, seq },
  silentMs
}: Pick<ReceivedAnnouncement, 'statement' | 'silentMs'>): RosterStamp {
  return [peer, epoch, seq, silentMs === 0]
}

/** Returns the roster stamps that two members compare in a sync. There is one stamp for each admitted peer, including this peer. */
export function listRosterStamps(announcements: AnnouncementService): RosterStamp[] {
  return listOwnStamp(announcements).concat(announcements.passedOn().map(toRosterStamp))
}

function listOwnStamp(announcements: AnnouncementService): RosterStamp[] {
  const own = announcements.ownEnvelope()
  const statement = own && readStoredAnnouncement(own)
  return statement === undefined ? [] : [toRosterStamp({ statement, silentMs: 0 })]
}

/**
 * A request to compare rosters. `share` is the fraction of all roster buckets that are covered: the buckets that the request lists, and
 * those whose hashes were found to be equal.
 */
interface Comparison {
  readonly request: RosterCompareRequest
  readonly share: number
}

/** Builds a request for the roster buckets whose hashes differ from a neighbour's digest. Returns undefined if no bucket differs. */
export function buildRosterCompareRequest(
  announcements: AnnouncementService,
  digest: readonly string[]
): Comparison | undefined {
  const bucketCount = digest.length
  if (bucketCount === 0) return undefined
  const heard = announcements.listAll()
  const own = Map.groupBy(listOwnStamp(announcements), ([peer]) => computeRosterBucketIndex(peer, bucketCount))
  // Include the members that this peer does not currently consider admitted, because the neighbour may. If they were left out, the
  // neighbour would send their announcements in every exchange.
  const byBucket = Map.groupBy(heard.filter(isKnownMember), ({ statement }) =>
    computeRosterBucketIndex(statement.peer, bucketCount)
  )
  // Start with the peers from this peer's ticket whose announcements are still missing. Listed peers have priority in the response, so
  // other announcements cannot crowd them out.
  const unheard = [...announcements.namedPeers].filter(peer => announcements.findAnnouncement(peer) === undefined)
  const known = unheard.map((peer): RosterStamp => [peer, 0, 0, false])
  // Shuffle the buckets. If their stamps do not all fit into one request, the random order lets later exchanges compare the other buckets.
  const order = [...digest.keys()]
  shuffle(order)
  const buckets: number[] = []
  let coveredCount = 0
  for (const index of order) {
    const stamps = (byBucket.get(index) ?? []).map(toRosterStamp)
    const passedOn = stamps.filter(([peer]) => announcements.isRelayable(peer))
    if (hashRosterStamps(passedOn.concat(own.get(index) ?? [])) !== digest[index]) {
      if (buckets.length > 0 && known.length + stamps.length > rosterStampsPerMessageMax) break
      buckets.push(index)
      known.push(...stamps.slice(0, rosterStampsPerMessageMax))
    }
    coveredCount++
  }
  if (buckets.length === 0) return undefined
  return {
    request: {
      ...buildFailureReportsRequest(announcements, heard),
      bucketCount,
      buckets,
      known: known.slice(0, rosterStampsPerMessageMax)
    },
    share: coveredCount / bucketCount
  }
}

/**
 * Builds a `compare` request that asks only for the failure reports that this peer lacks. It lists no roster bucket, so the response
 * contains no other announcements.
 */
export function buildFailureReportsRequest(
  announcements: AnnouncementService,
  heard: readonly ReceivedAnnouncement[] = announcements.listAll()
): RosterCompareRequest {
  const held = heard.filter(isFailureReport)
  const reports =
    announcements.isJoining() || held.length > failureReportsPerRequestMax ? undefined : held.map(hashReport)
  return { type: 'compare', bucketCount: 1, buckets: [], known: [], ...omitUndefined({ reports }) }
}

function isKnownMember({ admission }: ReceivedAnnouncement): boolean {
  return admission.by !== 'nothing'
}

function isFailureReport({ statement }: ReceivedAnnouncement): boolean {
  return listFailedOrInconclusiveVersions(statement).length > 0
}

function hashReport({ statement }: ReceivedAnnouncement): string {
  return hashRosterStamps([toRosterStamp({ statement, silentMs: 0 })])
}

/**
 * Builds the response to a `compare` request: the announcements that the requesting peer lacks, up to the size limit of a message. Failure
 * reports from all buckets come first. The announcements of the peers that the request lists come next. The rest are in random order,
 * because a newcomer chooses its version from this sample (§14).
 *
 * @param sent - the failure reports already sent to the requesting peer. It is used if the request does not list the reports that the peer
 *   has. This function adds the reports that it sends. If `sent` and the request's list are both missing, failure reports get no priority,
 *   so that the response is a random sample.
 */
export function buildRosterCompareResponse(
  announcements: Pick<AnnouncementService, 'passedOn'>,
  request: RosterCompareRequest,
  requester: string,
  sent?: WeakSet<Announcement>
): RosterCompareResponse {
  const buckets = new Set(request.buckets)
  const known = new Map(request.known.map(stamp => [stamp[0], stamp]))
  const held = request.reports && new Set(request.reports)
  const lacksReport = (heard: ReceivedAnnouncement): boolean =>
    (held?.has(hashReport(heard)) ?? sent?.has(heard.statement)) === false
  const groups = Object.groupBy(announcements.passedOn(), heard => {
    const { peer } = heard.statement
    if (peer === requester) return 'skipped'
    if (isFailureReport(heard) && lacksReport(heard)) return 'reports'
    if (!buckets.has(computeRosterBucketIndex(peer, request.bucketCount))) return 'skipped'
    return known.has(peer) ? 'listed' : 'others'
  })
  const { reports = [], listed = [], others = [] } = groups
  // Sort the newest failure reports first, because the requesting peer is most likely to lack them.
  reports.sort((a, b) => b.receivedAtMs - a.receivedAtMs)
  const lacking: ReceivedAnnouncement[] = []
  const disputed: RosterStamp[] = []
  let bytes = 0
  for (const heard of [...reports, ...listed, ...orderPeersForSampling(others, ({ silentMs }) => silentMs === 0)]) {
    const { statement, silentMs } = heard
    const [, epoch = 0, seq = 0, isLive] = known.get(statement.peer) ?? []
    const lead = statement.epoch - epoch || statement.seq - seq
    const isDisputed = epoch > 0 && isLive !== (silentMs === 0) && statement.hasStopped !== true
    // Report that the two sides disagree on whether the announcing peer is live. Skip the report if this side considers that peer live and
    // has a newer announcement from it, because sending the announcement settles the disagreement.
    if (isDisputed && (lead === 0 || (lead > 0 && silentMs > 0))) disputed.push(toRosterStamp(heard))
    if (lead <= 0 || bytes > syncPageBytesMax) continue
    bytes += heard.envelope.length
    if (bytes <= syncPageBytesMax && lacking.length < rosterStampsPerMessageMax) lacking.push(heard)
  }
  for (const { statement } of lacking.filter(isFailureReport)) sent?.add(statement)
  return {
    type: 'differences',
    announcements: lacking.map(({ envelope }) => envelope),
    silences: lacking.map(({ silentMs }) => Math.ceil(silentMs / 1000)),
    disputed
  }
}

/** Whether a response is so large that its sender may have left announcements out. */
export function isResponsePossiblyTruncated({ announcements }: RosterCompareResponse): boolean {
  const bytes = announcements.reduce((sum, { length }) => sum + length, 0)
  return announcements.length >= rosterStampsPerMessageMax || bytes + envelopeBytesMax > syncPageBytesMax
}

/**
 * A new peer receives a sample of announcements. The sample begins with up to this many peers from each class, so that small classes are
 * represented too. A peer's class is taken from its certificate.
 */
const sampleSizePerClass = 20

/**
 * Orders peers so that the start of the list is a good sample. A few peers of each class come first. Live peers come before silent ones.
 * Otherwise the order is random.
 */
export function orderPeersForSampling<Peer extends { readonly admission: PeerAdmission }>(
  peers: readonly Peer[],
  isLive: (peer: Peer) => boolean
): Peer[] {
  const random = [...peers]
  shuffle(random)
  const shuffled = [...random.filter(isLive), ...random.filter(peer => !isLive(peer))]
  const classes = Map.groupBy(shuffled, ({ admission }) =>
    admission.by === 'certificate' ? admission.class : undefined
  )
  // Take peers from the classes round-robin. Only a few hundred announcements fit into a message, and every class should be among them.
  const first = Array.from({ length: sampleSizePerClass }, (_, turn) =>
    [...classes.values()].flatMap(members => members[turn] ?? [])
  ).flat()
  return [...new Set([...first, ...shuffled])]
}

function shuffle(items: unknown[]): void {
  for (let i = items.length - 1; i > 0; i--) {
    const other = Math.floor(Math.random() * (i + 1))
    ;[items[i], items[other]] = [items[other], items[i]]
  }
}
