import { defined, listTrouble, type Admission, type Announcement } from '@instar/core'
import { envelopeBytesMax, readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import type { Announcements } from '../overlay/announcements.js'
import { bucketOf, hashStamps, type Stamp } from './digest.js'
import { knownStampsMax, pageBytesMax, reportsMax, type Compare, type Differences } from './messages.js'

type Heard = ReturnType<Announcements['passedOn']>[number]

/** Returns the tuple that stands for an announcement when two rosters are compared. */
export function stampOf({ statement: { peer, epoch, seq }, silentMs }: Pick<Heard, 'statement' | 'silentMs'>): Stamp {
  return [peer, epoch, seq, silentMs === 0]
}

/** Returns the stamps that two members compare in a sync: one for the announcement of each admitted peer, including this peer. */
export function stampsOf(announcements: Announcements): Stamp[] {
  return listOwnStamp(announcements).concat(announcements.passedOn().map(stampOf))
}

function listOwnStamp(announcements: Announcements): Stamp[] {
  const own = announcements.own()
  const statement = own && readStoredAnnouncement(own)
  return statement === undefined ? [] : [stampOf({ statement, silentMs: 0 })]
}

/** A `compare` request, and the fraction of all roster buckets that it covers. Buckets whose hashes are already equal count as covered. */
interface Comparison {
  readonly request: Compare
  readonly share: number
}

/** Builds a request for the roster buckets whose hashes differ from a neighbour's digest. Returns undefined if no bucket differs. */
export function requestFor(announcements: Announcements, digest: readonly string[]): Comparison | undefined {
  const bucketCount = digest.length
  if (bucketCount === 0) return undefined
  const heard = announcements.heard()
  const own = Map.groupBy(listOwnStamp(announcements), ([peer]) => bucketOf(peer, bucketCount))
  // Also list the peers that only the neighbour considers admitted. Otherwise the neighbour would send their announcements in every exchange.
  const byBucket = Map.groupBy(heard.filter(isNoStranger), ({ statement }) => bucketOf(statement.peer, bucketCount))
  // First list the ticket's peers whose announcements are still missing, so that other peers cannot crowd them out of the response.
  const unheard = [...announcements.namedPeers].filter(peer => announcements.heardOf(peer) === undefined)
  const known = unheard.map((peer): Stamp => [peer, 0, 0, false])
  // Shuffle the buckets. If not all stamps fit into one request, later exchanges then compare other buckets.
  const order = [...digest.keys()]
  shuffle(order)
  const buckets: number[] = []
  let coveredCount = 0
  for (const index of order) {
    const stamps = (byBucket.get(index) ?? []).map(stampOf)
    const passedOn = stamps.filter(([peer]) => announcements.isPassedOn(peer))
    if (hashStamps(passedOn.concat(own.get(index) ?? [])) !== digest[index]) {
      if (buckets.length > 0 && known.length + stamps.length > knownStampsMax) break
      buckets.push(index)
      known.push(...stamps.slice(0, knownStampsMax))
    }
    coveredCount++
  }
  if (buckets.length === 0) return undefined
  return {
    request: { ...requestReports(announcements, heard), bucketCount, buckets, known: known.slice(0, knownStampsMax) },
    share: coveredCount / bucketCount
  }
}

/** Builds a `compare` request that names no bucket, so that the response has only the failure reports that this peer lacks. */
export function requestReports(announcements: Announcements, heard: readonly Heard[] = announcements.heard()): Compare {
  const held = heard.filter(isReport)
  const reports = announcements.isJoining() || held.length > reportsMax ? undefined : held.map(hashReport)
  return { type: 'compare', bucketCount: 1, buckets: [], known: [], ...defined({ reports }) }
}

function isNoStranger({ admission }: Heard): boolean {
  return admission.by !== 'nothing'
}

function isReport({ statement }: Heard): boolean {
  return listTrouble(statement).length > 0
}

function hashReport({ statement }: Heard): string {
  return hashStamps([stampOf({ statement, silentMs: 0 })])
}

/**
 * Builds the response to a `compare` request: the announcements that the requesting peer lacks, up to the size limit of a message. Failure
 * reports from all buckets come first, followed by the peers listed in the request. The rest are in random order, because a newcomer
 * chooses its version from this sample (§14).
 *
 * @param sent - the reports already sent to the requesting peer, used if the request has no list of reports. This function adds to the set.
 *   Without either list, reports get no priority, so that the response is a random sample.
 */
export function differencesFor(
  announcements: Pick<Announcements, 'passedOn'>,
  request: Compare,
  asking: string,
  sent?: WeakSet<Announcement>
): Differences {
  const buckets = new Set(request.buckets)
  const known = new Map(request.known.map(stamp => [stamp[0], stamp]))
  const held = request.reports && new Set(request.reports)
  const lacksReport = (heard: Heard): boolean => (held?.has(hashReport(heard)) ?? sent?.has(heard.statement)) === false
  const groups = Object.groupBy(announcements.passedOn(), heard => {
    const { peer } = heard.statement
    if (peer === asking) return 'skipped'
    if (isReport(heard) && lacksReport(heard)) return 'reports'
    if (!buckets.has(bucketOf(peer, request.bucketCount))) return 'skipped'
    return known.has(peer) ? 'listed' : 'others'
  })
  const { reports = [], listed = [], others = [] } = groups
  // The requesting peer is most likely to lack the newest reports.
  reports.sort((a, b) => b.receivedAtMs - a.receivedAtMs)
  const lacking: Heard[] = []
  const disputed: Stamp[] = []
  let bytes = 0
  for (const heard of [...reports, ...listed, ...toSample(others, ({ silentMs }) => silentMs === 0)]) {
    const { statement, silentMs } = heard
    const [, epoch = 0, seq = 0, isLive] = known.get(statement.peer) ?? []
    const lead = statement.epoch - epoch || statement.seq - seq
    const isDisputed = epoch > 0 && isLive !== (silentMs === 0) && statement.hasStopped !== true
    // The two sides disagree on whether this peer is live. Do not report that if the peer is live here with a newer announcement, which
    // corrects the other side anyway.
    if (isDisputed && (lead === 0 || (lead > 0 && silentMs > 0))) disputed.push(stampOf(heard))
    if (lead <= 0 || bytes > pageBytesMax) continue
    bytes += heard.envelope.length
    if (bytes <= pageBytesMax && lacking.length < knownStampsMax) lacking.push(heard)
  }
  for (const { statement } of lacking.filter(isReport)) sent?.add(statement)
  return {
    type: 'differences',
    announcements: lacking.map(({ envelope }) => envelope),
    silences: lacking.map(({ silentMs }) => Math.ceil(silentMs / 1000)),
    disputed
  }
}

/** Whether a response is so large that its sender may have left announcements out. */
export function isFullPage({ announcements }: Differences): boolean {
  const bytes = announcements.reduce((sum, { length }) => sum + length, 0)
  return announcements.length >= knownStampsMax || bytes + envelopeBytesMax > pageBytesMax
}

/** The sample of announcements for a new peer begins with this many certified peers of each class, so that no small class is missed. */
const sampledOfEachClass = 20

/** Returns the peers in random order, but with some of each class first, and with live peers before silent ones. */
export function toSample<Peer extends { readonly admission: Admission }>(
  peers: readonly Peer[],
  isLive: (peer: Peer) => boolean
): Peer[] {
  const random = [...peers]
  shuffle(random)
  const shuffled = [...random.filter(isLive), ...random.filter(peer => !isLive(peer))]
  const classes = Map.groupBy(shuffled, ({ admission }) =>
    admission.by === 'certificate' ? admission.class : undefined
  )
  // Take one peer from each class, round-robin, because only a few hundred announcements fit into a message.
  const first = Array.from({ length: sampledOfEachClass }, (_, turn) =>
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
