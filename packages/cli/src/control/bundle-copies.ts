import { setTimeout as pause } from 'node:timers/promises'
import { downloadWords, shortPeer } from '@instar/core'
import type { BundleCopy } from '@instar/node/control'
import type { Io } from '../io.js'
import type { ControlClient } from './control-client.js'

const lookEveryMs = 250
/** How long a peer has to begin downloading a bundle, before the command requests the download from the next peer. */
const turnMs = 2000
/** If the output is not a terminal, the first line of download progress appears after this time. The intervals between lines then double. */
const firstLineMs = 3000

/** Lets the local peer download a bundle that it lacks, if a connected member has it. Gives up after `idleTimeoutMs` without progress. */
export async function maybeFetchBundle(
  client: ControlClient,
  bundle: string,
  patienceMs: number,
  io: Io
): Promise<void> {
  if ((await client.bundle(bundle)).complete || !(await client.copies(bundle)).some(each => each.complete)) return
  const { peer } = await client.status()
  await followCopies(bundle, () => client.copies(bundle, peer), patienceMs, io)
}

/**
 * Waits until a connected member has a complete copy of a bundle. If no member downloads it, for example because all run on another
 * platform, requests each member in rotation to store it. Gives up after `idleTimeoutMs` without progress, or at once if no member
 * responds.
 * @param assertWanted runs before each poll, and throws to end the wait
 * @returns the download states that the members reported last
 */
export function handOverBundle(
  client: ControlClient,
  bundle: string,
  patienceMs: number,
  io: Io,
  assertWanted: () => Promise<void>
): Promise<readonly BundleCopy[]> {
  let keeper: string | undefined
  let turns = 0
  let turnBeganMs = performance.now()
  const look = async (): Promise<readonly BundleCopy[]> => {
    await assertWanted()
    const copies = await client.copies(bundle, keeper)
    if (copies.some(isAdvancing)) turnBeganMs = performance.now()
    else if (performance.now() - turnBeganMs > Math.min(turnMs, patienceMs / 2)) {
      keeper = copies.map(each => each.peer).sort()[turns++ % copies.length]
      turnBeganMs = performance.now()
    }
    return copies
  }
  return followCopies(bundle, look, patienceMs, io)
}

/** Polls the peers' downloads of a bundle until one is complete, and prints the progress of the most advanced download. */
async function followCopies(
  bundle: string,
  look: () => Promise<readonly BundleCopy[]>,
  patienceMs: number,
  io: Io
): Promise<readonly BundleCopy[]> {
  const beganMs = performance.now()
  const page = io.isJson ? undefined : await io.openPage?.()
  let nextLineMs = firstLineMs
  let last: readonly BundleCopy[] = []
  try {
    // Only the sleeps between polls count towards the timeout, because a single poll can take long on a slow connection.
    for (let idleMs = 0; idleMs <= patienceMs; idleMs += lookEveryMs) {
      const copies = await look()
      if (copies.length > 0) last = copies
      if (last.length === 0 || copies.some(each => each.complete)) break
      const [first] = copies.filter(isAdvancing).sort((a, b) => b.done - a.done)
      if (first !== undefined) {
        idleMs = 0
        const text = `${shortPeer(first.peer)} is ${downloadWords(first)}`
        const elapsedMs = performance.now() - beganMs
        if (page !== undefined) page.draw(text)
        else if (elapsedMs > nextLineMs) {
          nextLineMs = 2 * elapsedMs
          io.result({ bundle, ...first }, () => text)
        }
      }
      await pause(lookEveryMs)
    }
  } finally {
    page?.clear()
    page?.close()
  }
  return last
}

function isAdvancing({ bytesPerSecond, reason }: BundleCopy): boolean {
  return bytesPerSecond !== undefined && reason === undefined
}
