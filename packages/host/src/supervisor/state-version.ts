import { setTimeout as wait } from 'node:timers/promises'
import { defined, InstarError, type FoundState } from '@instar/core'
import { readStateMeta, type TableVerifier } from '@instar/simulator-runtime/host'

const tries = 100
const pauseMs = 100

/**
 * Reads the version of the peer's state before the first host starts (§10). Returns undefined if there is no state yet. Checks all table
 * files first, because LevelDB does not detect all damage. Waits up to ten seconds if a host from an earlier run still has the state open.
 *
 * @throws InstarError StateDamaged, DataDirectoryInUse, DiskFull
 */
export async function readStateVersion(directory: string, tables: TableVerifier): Promise<FoundState | undefined> {
  for (let attempt = 1; ; attempt++) {
    try {
      const meta = await readStateMeta(directory, tables)
      if (meta === undefined) return undefined
      const { current: version, chainId, walked } = meta
      return { version, chainId, ...defined({ walkedTo: walked?.meta.current }) }
    } catch (thrown) {
      const held = thrown instanceof InstarError && thrown.code === 'DataDirectoryInUse'
      if (!held || attempt === tries) throw thrown
      await wait(pauseMs)
    }
  }
}
