import type { LocalPeer, LocalPeerStartOptions } from '@instar/cli/testing'

/**
 * The options that start a peer with a fault, and a function that waits for the fault. Always wait: a test proves nothing if its fault
 * never happens.
 */
export interface PlannedFault {
  readonly options: LocalPeerStartOptions
  /**
   * Resolves when the fault has happened. If the fault kills the peer, also waits for the peer to exit. @throws Error if this takes longer
   * than `ms`
   */
  within(ms: number): Promise<void>
}

/**
 * Prepares a fault to inject when the peer starts.
 * @param word the fault, in the format of `INSTAR_FAULTS`
 */
export function planFault(peer: LocalPeer, word: string): PlannedFault {
  const peerSurvives = /^(kill-hosts|hold):/.test(word)
  const struck = Promise.withResolvers<unknown>()
  return {
    options: {
      faults: word,
      onLine(line) {
        if (line.startsWith(`INSTAR_FAULTS: ${word} takes effect`))
          struck.resolve(peerSurvives ? undefined : peer.ended())
      }
    },
    async within(ms) {
      const timer = setTimeout(() => struck.reject(new Error(`${word} has not struck within ${ms} ms`)), ms)
      await struck.promise.finally(() => clearTimeout(timer))
    }
  }
}
