import type { LocalPeer, StartOptions } from '@instar/local-network'

/**
 * Start options that plan a fault, and a function that waits for this fault. Tests must wait for it, because a test whose fault never
 * happens has tested nothing.
 */
export interface PlannedFault {
  readonly options: StartOptions
  /**
   * Resolves when the fault has happened and, if the fault kills the peer, when the peer has ended. @throws Error if this takes longer than
   * `ms`
   */
  within(ms: number): Promise<void>
}

/**
 * Prepares a fault to inject when the peer starts.
 * @param word the fault, in the format of `INSTAR_FAULTS`
 */
export function planFault(peer: LocalPeer, word: string): PlannedFault {
  const lives = /^(kill-hosts|hold):/.test(word)
  const struck = Promise.withResolvers<unknown>()
  return {
    options: {
      faults: word,
      onLine(line) {
        if (line.startsWith(`INSTAR_FAULTS: ${word} takes effect`)) struck.resolve(lives ? undefined : peer.ended())
      }
    },
    async within(ms) {
      const timer = setTimeout(() => struck.reject(new Error(`${word} has not struck within ${ms} ms`)), ms)
      await struck.promise.finally(() => clearTimeout(timer))
    }
  }
}
