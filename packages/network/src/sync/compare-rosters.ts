import type { Admission } from '@instar/core'
import { readStoredAnnouncement } from '../overlay/announcement-envelope.js'
import type { Announcements } from '../overlay/announcements.js'
import { bucketOf, digestOf, type Stamp } from './digest.js'
import { knownStampsMax, pageBytesMax, type Compare, type Differences } from './messages.js'

type Heard = ReturnType<Announcements['passedOn']>[number]

export function stampOf({ statement: { peer, epoch, seq }, silentMs }: Pick<Heard, 'statement' | 'silentMs'>): Stamp {
  return [peer, epoch, seq, silentMs === 0]
}

/** Returns the stamps on which two members should agree: those of all admitted peers, including this one. */
export function stampsOf(announcements: Announcements): Stamp[] {
  const own = announcements.own()
  const statement = own && readStoredAnnouncement(own)
  return [...(statement === undefined ? [] : [{ statement, silentMs: 0 }]), ...announcements.passedOn()].map(stampOf)
}

/** Returns the request for the buckets in which a neighbour's digest differs, or undefined if there are none. */
export function requestFor(announcements: Announcements, digest: readonly string[]): Compare | undefined {
  const bucketCount = digest.length
  if (bucketCount === 0) return undefined
  const differing = digestOf(stampsOf(announcements), bucketCount).flatMap((hash, i) => (hash === digest[i] ? [] : i))
  // If not all stamps fit, the next exchanges compare other buckets.
  shuffle(differing)
  // List the peers that only the neighbour admits too, or it would send them each time.
  const stamps = announcements.heard().filter(isNoStranger).map(stampOf)
  const byBucket = Map.groupBy(stamps, ([peer]) => bucketOf(peer, bucketCount))
  // Unheard peers of the ticket come first, so that other peers cannot crowd them out of the answer.
  const unheard = [...announcements.namedPeers].filter(peer => announcements.heardOf(peer) === undefined)
  const known = unheard.map((peer): Stamp => [peer, 0, 0, false])
  const buckets: number[] = []
  for (const index of differing) {
    const more = (byBucket.get(index) ?? []).slice(0, knownStampsMax)
    if (buckets.length > 0 && known.length + more.length > knownStampsMax) break
    buckets.push(index)
    known.push(...more)
  }
  if (buckets.length === 0) return undefined
  return { type: 'compare', bucketCount, buckets, known: known.slice(0, knownStampsMax) }
}

function isNoStranger({ admission }: Heard): boolean {
  return admission.by !== 'nothing'
}

/**
 * Returns what the asking peer lacks, up to the size limit of a message. The peers that it has listed come first. The others follow in
 * random order, because a newcomer chooses its version from them (§14).
 */
export function differencesFor(announcements: Announcements, request: Compare, asking: string): Differences {
  const buckets = new Set(request.buckets)
  const known = new Map(request.known.map(stamp => [stamp[0], stamp]))
  const compared = announcements
    .passedOn()
    .filter(({ statement: { peer } }) => peer !== asking && buckets.has(bucketOf(peer, request.bucketCount)))
  const { listed = [], others = [] } = Object.groupBy(compared, ({ statement }) =>
    known.has(statement.peer) ? 'listed' : 'others'
  )
  const lacking: Heard[] = []
  const disputed: Stamp[] = []
  let bytes = 0
  for (const heard of [...listed, ...toSample(others, ({ silentMs }) => silentMs === 0)]) {
    const { statement, envelope, silentMs } = heard
    const [, epoch = 0, seq = 0, isLive] = known.get(statement.peer) ?? []
    const lead = statement.epoch - epoch || statement.seq - seq
    const isDisputed = epoch > 0 && isLive !== (silentMs === 0) && statement.hasStopped !== true
    // A newer announcement of a live peer settles the dispute by itself.
    if (isDisputed && (lead === 0 || (lead > 0 && silentMs > 0))) disputed.push(stampOf(heard))
    if (lead <= 0) continue
    bytes += envelope.length
    if (bytes <= pageBytesMax && lacking.length < knownStampsMax) lacking.push(heard)
  }
  return {
    type: 'differences',
    announcements: lacking.map(({ envelope }) => envelope),
    silences: lacking.map(({ silentMs }) => Math.ceil(silentMs / 1000)),
    disputed
  }
}

/** A newcomer's sample begins with this many certified peers of each class, so that it cannot miss a small class. */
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
  // Take one peer of each class in turn, because only a few hundred announcements fit into a message.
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
