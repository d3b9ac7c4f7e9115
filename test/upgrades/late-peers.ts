// The set-up and the steps that the tests of late peers share.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeJournal } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'

/** Timing settings that shorten how long the other peers wait for a peer that is down (§1). The default wait is ten minutes. */
export const timing = { introduceGraceMs: 1_000, lostAfterMs: 1500, lookEveryMs: 500 }
export const deadlineMs = 60_000

/** Reads from a peer's journal which versions the peer has run, beginning with the version at which it joined. */
export async function readVersionsRun(peer: LocalPeer): Promise<number[]> {
  const journal = decodeJournal(await readFile(join(peer.dataDirectory, 'journal')))
  const records = journal.outcome === 'damaged' ? [] : journal.records
  return records
    .filter(({ type }) => type === 'joined' || type === 'running')
    .map(({ body }) => (body as { version: number }).version)
}

export const untilCommitted = (peer: LocalPeer, version: number) =>
  peer.until(
    `has committed version ${version}`,
    ({ running, floor }) => running.version === version && floor === version
  )
