import { setTimeout as wait } from 'node:timers/promises'
import type { StoredStateVersion } from '@instar/core'
import { InstarError, listActiveConversions, omitUndefined, type CodeRef, type StateMeta } from '@instar/formats'
import { BackgroundThrottle, createDamagedStateFileError, readStateMeta } from '@instar/simulator-runtime/peer'
import type { Logger } from 'pino'
import { TableVerifier } from '@instar/disk/level'

interface StateTableCheckerInit {
  readonly directory: string
  readonly log: Logger
  /** Returns monotonic milliseconds. */
  readonly now: () => number
}

/**
 * Checks the table files of the state database for damage, before a process opens the state. The peer checks all tables when it starts.
 * Before each switch to another host process, it checks the new tables while the old host still serves calls.
 */
export class StateTableChecker {
  /** The tables that were found undamaged since the peer started. */
  readonly whole = new TableVerifier()
  readonly #init: StateTableCheckerInit

  constructor(init: StateTableCheckerInit) {
    this.#init = init
  }

  /**
   * Checks the tables created since the last check.
   *
   * @param restFactor - the highest ratio of pause time to checking time. The pauses keep the running host responsive.
   * @throws InstarError StateDamaged, Stopped
   */
  async checkNewTables(signal: AbortSignal, restFactor: number): Promise<void> {
    const { now, directory, log } = this.#init
    const begun = now()
    const pace = new BackgroundThrottle({ signal })
    const pause = (tookMs: number): Promise<void> => pace.pauseAfterStep(tookMs, restFactor)
    const read = await this.whole
      .verify({ directory, damaged: createDamagedStateFileError, signal, pause })
      .catch((thrown: unknown) => {
        if (!signal.aborted) throw thrown
        throw new InstarError(
          'Stopped',
          'The check of the state was interrupted, because the peer or the switch was stopped.'
        )
      })
    if (read.tables > 0)
      log.info({ ...read, elapsedMs: Math.round(now() - begun) }, 'checked the tables of the state and found no damage')
  }
}

/** Returns the modules of a state's unfinished conversions, or undefined if it has none. */
export function listConversionModules(meta: StateMeta): CodeRef[] | undefined {
  // The service's code can forge the record, and the id of a bundle becomes part of a path.
  const modules = listActiveConversions(meta).filter(each => /^[0-9a-f]{64}$/.test(each.bundle))
  return modules.length === 0 ? undefined : modules.map(({ bundle, entry }) => ({ bundle, entry }))
}

const attemptsMax = 100
const retryDelayMs = 100

/**
 * Reads the version of the peer's state before the service starts (§10). Returns undefined if there is no state yet. Checks all table
 * files first, because LevelDB does not detect all damage. Waits up to ten seconds if a host from an earlier run still has the state open.
 *
 * @throws InstarError StateDamaged, DataDirectoryInUse, DiskFull
 */
export async function loadStateVersion(
  directory: string,
  tables: TableVerifier
): Promise<StoredStateVersion | undefined> {
  for (let attempt = 1; ; attempt++) {
    try {
      const meta = await readStateMeta(directory, tables)
      if (meta === undefined) return undefined
      const { current: version, chainId, walked, steps } = meta
      return {
        version,
        chainId,
        ...omitUndefined({ walkedTo: walked?.meta.current, steps, conversions: listConversionModules(meta) })
      }
    } catch (thrown) {
      const held = thrown instanceof InstarError && thrown.code === 'DataDirectoryInUse'
      if (!held || attempt === attemptsMax) throw thrown
      await wait(retryDelayMs)
    }
  }
}
