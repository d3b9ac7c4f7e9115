// Summarises the coverage of a release at the peers that have switched to it. Each peer's announcement gives its result, such as "not
// tested". The details of each result are fetched from just one of the peers that report it, so a large network needs no more queries or
// output lines than a small one.

import { coverageStatements, reasonsForSkippingReplay, type CoverageKind, type RehearsalCoverage } from '@instar/core'
import { formatShortPeerIds, shortenPeerId, stripFullStop } from '@instar/formats'
import type { PeerProgress } from '@instar/planner'

/** One line of the coverage summary: a result, such as "not tested", that one or more peers report. */
export interface RehearsalCoverageLine {
  readonly kind: CoverageKind | 'unknown'
  readonly result: keyof typeof labels
  /** The number of peers that report this result. */
  readonly peers: number
  readonly text: string
}

const labels = { tested: 'Tested', untested: 'Not tested', accepted: 'Accepted', unknown: 'Unknown' }
const queriedPeersMax = 5

/**
 * Returns one line for each coverage result that at least one peer reports for a version.
 * @param peers the peers that have upgraded to the version, with the local peer first
 * @param fetchCoverage returns the coverage of a peer, if that peer shares it
 */
export async function summariseRehearsalCoverage(
  peers: ReadonlyArray<Pick<PeerProgress, 'peer' | 'running' | 'coverage'>>,
  version: number,
  fetchCoverage: (peer: string) => Promise<RehearsalCoverage | undefined>
): Promise<RehearsalCoverageLine[]> {
  const select = (isMatch: (letters: string | undefined) => boolean): string[] =>
    peers.flatMap(each => (isMatch(each.running === version ? each.coverage : undefined) ? each.peer : []))
  const coverageByPeer = new Map<string, Promise<RehearsalCoverage | undefined>>()
  const lines = coverageStatements.map(async ({ kind, letter, result, words }): Promise<RehearsalCoverageLine[]> => {
    const ids = select(letters => letters?.includes(letter) === true)
    const [example] = ids
    if (example === undefined) return []
    const line = (text: string) => [
      { kind, result, peers: ids.length, text: `${labels[result]}: ${formatShortPeerIds(ids)} ${text}.` }
    ]
    if (kind in reasonsForSkippingReplay) return line(words)
    if (!coverageByPeer.has(example) && coverageByPeer.size < queriedPeersMax)
      coverageByPeer.set(example, fetchCoverage(example))
    const coverage = await coverageByPeer.get(example)
    const detail = coverage?.version === version ? coverage.details[kind] : undefined
    // A peer with Instar 0.5.0 reports that it had nothing to count.
    if (detail === 'found no data to count') return ids.length === 1 ? [] : line(words)
    if (!detail) return line(result === 'tested' ? words : `${words}; instar status there has the details`)
    return line(
      ids.length === 1
        ? stripFullStop(detail)
        : `${words}. For example, ${shortenPeerId(example)} ${stripFullStop(detail)}`
    )
  })
  const known = (await Promise.all(lines)).flat()
  const others = select(letters => letters === undefined)
  if (others.length === 0) return known
  const text = `${labels.unknown}: there is no report of the tests at ${formatShortPeerIds(others)}.`
  return [...known, { kind: 'unknown', result: 'unknown', peers: others.length, text }]
}
