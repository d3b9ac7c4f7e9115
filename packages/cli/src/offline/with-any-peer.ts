import { closing, InstarError } from '@instar/core'
import type { CarriedPeer } from '@instar/node/mirror'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'

/**
 * Runs an operation with a peer, whether it is running or not. If it is running, the operation uses its control API. Otherwise it uses the
 * data directory.
 */
export async function withAnyPeer<T>(
  options: PeerOptions,
  io: Io,
  operation: (peer: CarriedPeer) => Promise<T>
): Promise<T> {
  const asked = { done: false }
  try {
    return await withPeer(
      options,
      io,
      async client => {
        const { network } = await client.status()
        asked.done = true
        return operation({ network, ...client })
      },
      'endless'
    )
  } catch (thrown) {
    if (asked.done || !(thrown instanceof InstarError) || thrown.code !== 'PeerNotRunning') throw thrown
  }
  const { openStoppedPeer } = await import('@instar/node/mirror')
  return closing(await openStoppedPeer(dataDirectoryOf(options, io)), operation)
}
