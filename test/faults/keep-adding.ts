import { expect } from 'vitest'
import type { LocalPeer } from '@instar/cli/testing'
import type { CallInit, LedgerCallers } from '../fixtures/ledger/callers.js'

/** Background callers of version 1. Any error that they see fails the test, because faults of an uncommitted version 2 must not affect them (P2). */
export interface SteadyLoad {
  /** Stops the callers. Asserts that no caller has seen an error, and that all acknowledged data still exist. @throws AssertionError */
  check(where: string): Promise<void>
  stop(): Promise<void>
}

const callIntervalMs = 20
/** The time limit for one call. It is long, because calls wait while the peer replaces a host. */
const callTimeoutMs = 60_000
const version2TimeoutMs = 2000

/**
 * Starts callers that call version 1 again and again, one for each entry of `who`. With `alsoNew`, also starts a caller of version 2, whose
 * errors are ignored.
 *
 * @param who default: one caller, the operator
 */
export function startSteadyLoad(
  peer: LocalPeer,
  callers: LedgerCallers,
  {
    who = [{}],
    alsoNew = false
  }: { readonly who?: ReadonlyArray<Pick<CallInit, 'by'>>; readonly alsoNew?: boolean } = {}
): SteadyLoad {
  const over = new AbortController()
  const errors: string[] = []
  const onError = (error: unknown): void => void errors.push(error instanceof Error ? error.message : String(error))
  const keep = async (version: 1 | 2, init: CallInit): Promise<void> => {
    while (!over.signal.aborted) {
      await callers.add(peer, version, init)
      await new Promise(resolve => setTimeout(resolve, callIntervalMs))
    }
  }
  const calling = Promise.all([
    ...who.map(each => keep(1, { ...each, timeoutMs: callTimeoutMs, onError })),
    ...(alsoNew ? [keep(2, { timeoutMs: version2TimeoutMs })] : [])
  ])
  async function stop(): Promise<void> {
    over.abort()
    await calling
  }
  return {
    stop,
    async check(where) {
      await stop()
      expect(errors, `${where}: errors at callers of version 1`).toEqual([])
      await callers.check(peer, where)
    }
  }
}
