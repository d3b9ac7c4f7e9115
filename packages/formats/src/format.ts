// Formats durations, sizes, counts and peer ids for all messages. This module imports no package, because scheduling functions load it too.

import { isTokenOrHttpCaller, isTopicLabel, toCallerNameSeenByService } from './caller-name.js'
import type { SourceCommit } from './descriptor/source-commit.js'
import { type Sequence, takeFirst } from './primitives/sorted-list.js'

const timeUnits = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000]
] as const

/** Formats a duration, for example `250 ms`, `12 s`, `3 min`, `5 h` or `2 d`. With `exact`, it uses the largest unit that needs no rounding. */
export function formatDuration(durationMs: number, precision: 'rounded' | 'exact' = 'rounded'): string {
  const fits = (unitMs: number): boolean =>
    precision === 'exact' ? durationMs % unitMs === 0 : unitMs === 1000 || durationMs >= 1.5 * unitMs
  const [unit, unitMs] = timeUnits.find(([, ms]) => durationMs >= ms && fits(ms)) ?? ['ms', 1]
  return `${Math.round(durationMs / unitMs)} ${unit}`
}

/**
 * Formats a size, for example `8.1 MiB` or `150 GiB`. It rounds coarsely, because announcements contain such texts, and a peer sends a new
 * announcement whenever a text changes.
 */
export function formatSize(bytes: number): string {
  if (bytes < 1000) return formatCount(bytes, 'byte')
  const power = [1, 2, 3].find(each => bytes < 1000 * 1024 ** each) ?? 4
  const size = bytes / 1024 ** power
  return `${size >= 10 ? Math.round(size) : Math.round(size * 10) / 10} ${'KMGT'.charAt(power - 1)}iB`
}

/** Formats a count with a regular noun: `1 peer`, `2 peers`. */
export function formatCount(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

/** Joins names for a sentence: `a, b and c`. Above `countMax` names, the last ones are replaced by their number. */
export function formatNameList(names: readonly string[], countMax = Infinity): string {
  const shown =
    names.length > countMax ? [...names.slice(0, countMax - 1), `${names.length - countMax + 1} more`] : names
  return shown.length <= 1 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.slice(-1).join('')}`
}

/** Removes the full stop from the end of a text, so that the text can stand inside a sentence. */
export function stripFullStop(text: string): string {
  return text.replace(/\.$/, '')
}

/** Shortens the id of a commit for messages and folder names. Twelve digits stay unique even in a very large repository. */
export function shortenCommit(commit: string): string {
  return commit.slice(0, 12)
}

/** Describes a commit in a few words, such as `commit 3f9a2c1b04de with uncommitted changes`. */
export function describeSourceCommit({ commit, isClean }: SourceCommit): string {
  return `commit ${shortenCommit(commit)}${isClean ? '' : ' with uncommitted changes'}`
}

/** Shortens a peer id to its last eight characters, because all ids share a prefix. The command line replaces this short id with the peer's name. */
export function shortenPeerId(peer: string): string {
  return isTokenOrHttpCaller(peer) || isTopicLabel(peer) ? toCallerNameSeenByService(peer) : `…${peer.slice(-8)}`
}

/** Formats a list of peer ids for display: the last eight characters of the first three ids, then the number of remaining peers. */
export function formatShortPeerIds(peers: Sequence<string>): string {
  const shown = takeFirst(peers, 3).map(peer => shortenPeerId(peer))
  const more = peers.length - shown.length
  return more > 0 ? `${shown.join(', ')} and ${more} more` : shown.join(', ')
}

/**
 * Matches either an `instar` command in backticks, or a shortened peer id. An id does not match if it directly follows a letter, a digit,
 * `_` or `-`.
 */
const commandOrShortId = /`instar [^`]*`|(?<![\w-])…[A-Za-z0-9]{8}\b/g

/**
 * Returns a function that replaces the short peer ids in a text with the peers' names. Ids inside a suggested `instar` command are not
 * replaced, because a name may belong to another peer by the time the user runs the command.
 *
 * @param names the name of each peer, by its id
 */
export function createPeerIdReplacer(names: ReadonlyMap<string, string>): (text: string) => string {
  const byShortId = new Map<string, string>()
  for (const [peer, name] of names) {
    const short = shortenPeerId(peer)
    byShortId.set(short, byShortId.has(short) ? short : name)
  }
  return text => text.replace(commandOrShortId, found => byShortId.get(found) ?? found)
}

/**
 * Describes the progress of a download. The sizes count uncompressed file bytes, while the rate counts the compressed bytes that cross the
 * network.
 */
export function describeDownloadProgress({
  done = 0,
  total,
  bytesPerSecond,
  leftMs
}: Readonly<Partial<Record<'done' | 'total' | 'bytesPerSecond' | 'leftMs', number | undefined>>>): string {
  if (total === undefined) return 'asking for the list of files'
  return [
    `downloading ${formatSize(done)} of ${formatSize(total)}`,
    ...(bytesPerSecond === undefined ? [] : [`${formatSize(bytesPerSecond)}/s`]),
    ...(leftMs === undefined || done === total ? [] : [`about ${formatDuration(leftMs)} left`])
  ].join(', ')
}
