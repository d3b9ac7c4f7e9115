import { setTimeout as pause } from 'node:timers/promises'
import { describeDownloadProgress, shortenPeerId } from '@instar/formats'
import type { PeerBundleAvailability } from '@instar/node/control'
import type { Io } from '../io.js'
import type { ControlClient } from './control-client.js'

const pollIntervalMs = 250
/** How long a peer has to begin downloading a bundle, before the command requests the download from the next peer. */
const downloadStartTimeoutMs = 2000
/** If the output is not a terminal, the first line of download progress appears after this time. The intervals between lines then double. */
const firstProgressLineMs = 3000

/**
 * Makes the local peer download a bundle that it lacks, provided that a connected member has the bundle. Gives up after `idleTimeoutMs`
 * without progress.
 */
export async function maybeFetchBundle(
  client: ControlClient,
  bundle: string,
  idleTimeoutMs: number,
  io: Io
): Promise<void> {
  if ((await client.bundle(bundle)).complete || !(await client.copies(bundle)).some(each => each.complete)) return
  const { peer } = await client.status()
  await waitForCompleteCopy(bundle, () => client.copies(bundle, peer), idleTimeoutMs, io)
}

/**
 * Waits until a connected member has a complete copy of a bundle. It can happen that no member downloads the bundle by itself, for example
 * because all members run on another platform. The function then requests the members, round-robin, to store a copy. Gives up after
 * `idleTimeoutMs` without progress, or at once if no member responds.
 * @param assertWanted runs before each poll, and throws to end the wait
 * @returns the download states that the members reported last
 */
export function replicateBundleToMember(
  client: ControlClient,
  bundle: string,
  idleTimeoutMs: number,
  io: Io,
  assertWanted: () => Promise<void>
): Promise<readonly PeerBundleAvailability[]> {
  let keeper: string | undefined
  let attempts = 0
  let attemptBeganMs = performance.now()
  const poll = async (): Promise<readonly PeerBundleAvailability[]> => {
    await assertWanted()
    const copies = await client.copies(bundle, keeper)
    if (copies.some(isDownloadProgressing)) attemptBeganMs = performance.now()
    else if (performance.now() - attemptBeganMs > Math.min(downloadStartTimeoutMs, idleTimeoutMs / 2)) {
      keeper = copies.map(each => each.peer).sort()[attempts++ % copies.length]
      attemptBeganMs = performance.now()
    }
    return copies
  }
  return waitForCompleteCopy(bundle, poll, idleTimeoutMs, io)
}

/** Polls the peers' downloads of a bundle until one is complete, and prints the progress of the most advanced download. */
async function waitForCompleteCopy(
  bundle: string,
  poll: () => Promise<readonly PeerBundleAvailability[]>,
  idleTimeoutMs: number,
  io: Io
): Promise<readonly PeerBundleAvailability[]> {
  const beganMs = performance.now()
  const page = io.isJson ? undefined : await io.openPage?.()
  let nextLineMs = firstProgressLineMs
  let last: readonly PeerBundleAvailability[] = []
  try {
    // Only the sleeps between polls count towards the timeout. The time of the polls themselves is excluded, because a single poll can take
    // long on a slow connection.
    for (let idleMs = 0; idleMs <= idleTimeoutMs; idleMs += pollIntervalMs) {
      const copies = await poll()
      if (copies.length > 0) last = copies
      if (last.length === 0 || copies.some(each => each.complete)) break
      const [first] = copies.filter(isDownloadProgressing).sort((a, b) => b.done - a.done)
      if (first !== undefined) {
        idleMs = 0
        const text = `${shortenPeerId(first.peer)} is ${describeDownloadProgress(first)}`
        const elapsedMs = performance.now() - beganMs
        if (page !== undefined) page.draw(text)
        else if (elapsedMs > nextLineMs) {
          nextLineMs = 2 * elapsedMs
          io.result({ bundle, ...first }, () => text)
        }
      }
      await pause(pollIntervalMs)
    }
  } finally {
    page?.clear()
    page?.close()
  }
  return last
}

function isDownloadProgressing({ bytesPerSecond, reason }: PeerBundleAvailability): boolean {
  return bytesPerSecond !== undefined && reason === undefined
}
