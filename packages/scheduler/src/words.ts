import { namePeers, plural } from '@instar/core/for-schedules'

/** Formats a list of peers as a few names and the number of remaining peers. */
export function formatPeerList({
  peers,
  count
}: {
  readonly peers: readonly string[]
  readonly count: number
}): string {
  if (peers.length === 0) return plural(count, 'peer')
  const named = peers.slice(0, 3)
  const more = count - named.length
  return more > 0 ? `${namePeers(named)} and ${more} more` : namePeers(named)
}
