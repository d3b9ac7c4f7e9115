import type { HostComponents } from './call/request-environment.js'
import { SessionTable } from './sessions/sessions.js'
import { ServedVersionRegistry, type ServedVersionsConfig } from './code/served-version-registry.js'
import type { HostRuntimeInit, HostRuntimeLimits, SimulationObjectFailure } from './host-types.js'
import { ConversionSweeper } from './build/conversion-sweeper.js'
import type { ConvertingDatabase } from './conversion/converting-database.js'
import { StoredCallConverter } from './open/stored-calls.js'
import { toStateWriteError } from './state/database.js'
import { UnusedStateCleaner } from './state/unused-state-cleaner.js'
import { Outbox } from './outbox/outbox.js'
import { StateStore } from './state/store.js'
import { TimerManager } from './timers/timers.js'
import { TwinStateBuilder, type TwinStateBuilderInit } from './build/twin-state-builder.js'
import { clearUniqueWritesMark } from './state/set-aside.js'
import { WatchedQueryTracker } from './watch/watched-queries.js'

/** The open database of a host, and the components that use it. */
export interface HostStateComponents extends HostComponents {
  readonly db: ConvertingDatabase
  readonly sweeper: ConversionSweeper
  readonly storedCalls: StoredCallConverter
  readonly builds: TwinStateBuilder
  readonly leftOvers: UnusedStateCleaner
  readonly watched: WatchedQueryTracker
}

/** The components that background work needs, for example to build a new state. Such work runs between commands, never concurrently with one. */
export type BackgroundWorkContext = Pick<TwinStateBuilderInit, 'lane' | 'deadlines' | 'calls' | 'onProgress'> & {
  readonly limits: HostRuntimeLimits
}

/**
 * Creates and connects the components that use the open database, such as the sessions, the outbox and the timers. The caller starts their
 * background work.
 * @param isPreparing whether a key space holds the next upgrade's new state, which is still being built
 */
export async function createHostStateComponents(
  db: ConvertingDatabase,
  first: ServedVersionsConfig,
  init: HostRuntimeInit,
  building: BackgroundWorkContext,
  isPreparing: (space: string) => boolean
): Promise<HostStateComponents> {
  const { stateDirectory: directory, plan, random, log, onBuilt } = init
  const { lane, limits, deadlines, calls } = building
  const { meta } = first
  const onFailed = (failed: SimulationObjectFailure): void => {
    log.warn(failed, failed.cause)
    init.onSimulationFailed?.(failed)
  }
  const onBroken = (error: unknown): void => {
    const explained = toStateWriteError(error, directory)
    log.warn({ err: explained }, 'the state can no longer be written')
    init.onBroken?.(explained)
  }
  const store = new StateStore(db, {
    sync: plan.durability === 'disk',
    onBroken,
    onStored: layer => watched.invalidateWritten(layer)
  })
  const onChange = (hasChangedVersions: boolean): void => {
    leftOvers.protectListedStates()
    if (hasChangedVersions) watched.invalidateAll()
  }
  const simulations = new ServedVersionRegistry({ ...first, onFailed, onChange })
  const watched: WatchedQueryTracker = new WatchedQueryTracker({
    store,
    simulations,
    bytesMax: limits.watchedBytesMax,
    onStale: init.onStale
  })
  const builds = new TwinStateBuilder({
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
  const leftOvers = new UnusedStateCleaner({
    store,
    lane,
    directory,
    log,
    calls,
    meta: () => simulations.meta,
    // Only for a class does the host export unused states for the operator. For a program, the peer process does the export, because a
    // program's state includes files.
    setsAside: plan.object.program === undefined,
    onSetAside: space =>
      lane.runExclusive(() => simulations.storeMeta(clearUniqueWritesMark(simulations.meta, space), store)),
    isBuilding: space => builds.isBuilding(space) || isPreparing(space)
  })
  const sweeper = new ConversionSweeper({
    ...init,
    ...building,
    db,
    store,
    simulations,
    onFinished: () => leftOvers.clean()
  })
  const outbox = await Outbox.load({ ...init, store, limits, deadlines, meta: () => simulations.meta })
  const sessions = await SessionTable.load(db, limits, meta.current)
  const timers = new TimerManager({ ...init, store, lane, meta: () => simulations.meta })
  const storedCalls = new StoredCallConverter({ ...init, simulations, outbox, timers })
  return { db, store, sessions, simulations, builds, outbox, timers, leftOvers, watched, sweeper, storedCalls }
}
