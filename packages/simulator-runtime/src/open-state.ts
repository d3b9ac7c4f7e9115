import type { Database } from '@instar/disk/level'
import type { Serving } from './call/requests.js'
import { Sessions } from './sessions/sessions.js'
import { Simulations, type Served } from './code/simulations.js'
import type { HostRuntimeInit, HostRuntimeLimits, SimulationFailed } from './host-types.js'
import { unwritable } from './state/database.js'
import { LeftOvers } from './state/left-overs.js'
import { Outbox } from './outbox/outbox.js'
import { Store } from './state/store.js'
import { Timers } from './timers/timers.js'
import { TwinBuilds, type TwinBuildsInit } from './build/twin-builds.js'
import { unmarkUnique } from './state/set-aside.js'
import { WatchedQueries } from './watch/watched-queries.js'

/** The open database of a host, and the components that use it. */
export interface OpenState extends Serving {
  readonly db: Database
  readonly builds: TwinBuilds
  readonly leftOvers: LeftOvers
  readonly watched: WatchedQueries
}

/** The dependencies of background work on the state, such as building a new state. Such work runs between commands, never concurrently with one. */
export type Building = Pick<TwinBuildsInit, 'lane' | 'deadlines' | 'calls' | 'onProgress'> & {
  readonly limits: HostRuntimeLimits
}

/**
 * Creates and connects the components that use the open database, such as the sessions, the outbox and the timers. The caller starts their
 * background work.
 * @param isPreparing whether a key space holds the next upgrade's new state, which is still being built
 */
export async function createOpenState(
  db: Database,
  first: Served,
  init: HostRuntimeInit,
  building: Building,
  isPreparing: (space: string) => boolean
): Promise<OpenState> {
  const { stateDirectory: directory, plan, random, log, onBuilt } = init
  const { lane, limits, deadlines, calls } = building
  const { meta } = first
  const onFailed = (failed: SimulationFailed): void => {
    log.warn(failed, failed.cause)
    init.onSimulationFailed?.(failed)
  }
  const onBroken = (error: unknown): void => {
    const explained = unwritable(error, directory)
    log.warn({ err: explained }, 'the state can no longer be written')
    init.onBroken?.(explained)
  }
  const store = new Store(db, {
    sync: plan.durability === 'disk',
    onBroken,
    onStored: layer => watched.invalidateWritten(layer)
  })
  const onChange = (): void => {
    leftOvers.changed()
    watched.invalidateAll()
  }
  const simulations = new Simulations({ ...first, onFailed, onChange })
  const watched: WatchedQueries = new WatchedQueries({
    store,
    simulations,
    bytesMax: limits.watchedBytesMax,
    onStale: init.onStale
  })
  const builds = new TwinBuilds({
    ...building,
    store,
    simulations,
    directory,
    random,
    onFailed: failed => {
      onFailed(failed)
      // Delete the incomplete state, because the next attempt may need the disk space.
      leftOvers.clean()
    },
    onBuilt: revision => {
      onBuilt?.(revision)
      leftOvers.clean()
    }
  })
  const leftOvers = new LeftOvers({
    store,
    directory,
    log,
    calls,
    meta: () => simulations.meta,
    // A program's state also has files. So the peer process, and not the host, exports that state for the operator when it goes out of use.
    setsAside: plan.object.program === undefined,
    onSetAside: space => lane.alone(() => simulations.record(unmarkUnique(simulations.meta, space), store)),
    isBuilding: space => builds.isBuilding(space) || isPreparing(space)
  })
  const outbox = await Outbox.read({ ...init, store, limits, deadlines, meta: () => simulations.meta })
  const sessions = await Sessions.read(db, limits, meta.current)
  const timers = new Timers({ ...init, store, lane, meta: () => simulations.meta })
  return { db, store, sessions, simulations, builds, outbox, timers, leftOvers, watched }
}
