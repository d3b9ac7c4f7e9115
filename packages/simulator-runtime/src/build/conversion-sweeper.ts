// Moves the cursors of unfinished conversions while the host serves calls (§8). A sweep moves a cursor forward, and a revert moves it back.
//
// A sweep rewrites every table file that the checkpoint of the previous state shares with the live database. So it waits until that
// checkpoint has expired. It begins earlier if a further conversion has arrived, because each read must pass through all of them.

import { setTimeout as wait } from 'node:timers/promises'
import { listActiveConversions, type StateMeta, type UnfinishedConversion } from '@instar/formats'
import { measureFreeDiskBytes } from '@instar/disk'
import { keepDatabaseFilesOpen } from '@instar/disk/level'
import type { ServedVersionRegistry } from '../code/served-version-registry.js'
import { ConversionLayer } from '../conversion/conversion-layer.js'
import type { ConvertingDatabase } from '../conversion/converting-database.js'
import {
  findConversionToUndo,
  finishConversion,
  reopenConversion,
  type ConvertingUpgrade
} from '../record/conversion-records.js'
import type { ConversionStatus, HostLog, HostRuntimeLimits } from '../host-types.js'
import { BackgroundThrottle } from '../state/background-throttle.js'
import type { SerialCommandQueue } from '../state/command-queue.js'
import { compactRange, estimateRangeBytesOnDisk, findDatabaseLag } from '../state/database.js'
import type { StateStore } from '../state/store.js'
import { WriteLayer, type ByteKey } from '../state/write-layer.js'

export interface ConversionSweeperInit {
  readonly db: ConvertingDatabase
  readonly store: StateStore
  readonly lane: SerialCommandQueue
  readonly simulations: ServedVersionRegistry
  readonly limits: Pick<HostRuntimeLimits, 'sweepStepEntries'>
  readonly calls: () => number
  readonly random: () => number
  readonly log: HostLog
  /** Called when a conversion is finished, so that its key spaces can be deleted. */
  readonly onFinished: () => void
}

/** The sweep compacts behind itself after each sixteenth of the data, within these limits. The old forms would otherwise stay on the disk. */
const compactionBytes = { min: 1024 * 1024, max: 32 * 1024 * 1024 }
/** A sweep is never urgent, so it waits while the disk has less free space than this. */
const freeBytesMin = 4 * compactionBytes.max
const diskPollIntervalMs = 5000

export class ConversionSweeper {
  readonly #init: ConversionSweeperInit
  #running: { readonly stopping: AbortController; readonly done: Promise<void> } | undefined
  #moving: Pick<ConversionStatus, 'version' | 'phase'> | undefined
  #isSuspended = false

  constructor(init: ConversionSweeperInit) {
    this.#init = init
  }

  /** Resolves when no cursor moves. */
  get settled(): Promise<void> {
    return this.#running?.done ?? Promise.resolve()
  }

  /** Describes the unfinished conversions, oldest first. */
  describe(): Promise<ConversionStatus[]> {
    const { meta, isOnTrial } = this.#init.simulations
    const describeOne = async (conversion: UnfinishedConversion): Promise<ConversionStatus> => {
      const { version, layout } = conversion
      const layer = this.#init.db.findLayer(conversion)
      const isMoving = this.#moving?.version === version
      const waiting = isOnTrial ? 'trial' : isSweepDue(meta, conversion) ? 'queued' : 'retained'
      return {
        version,
        collections: [...layout.converted, ...layout.rebuilt],
        phase: (isMoving ? this.#moving?.phase : undefined) ?? waiting,
        share: layer === undefined ? 0 : await this.#estimateShare(layer)
      }
    }
    return Promise.all(listActiveConversions(meta).filter(changesEntries).map(describeOne))
  }

  /** Sweeps the conversions that are due. Call it again after each change that can make one due. */
  start(): void {
    if (this.#isSuspended || this.#running !== undefined) return
    this.#run(signal => this.#sweepAll(signal)).catch((error: unknown) =>
      this.#init.log.warn({ err: error }, 'the sweep of a conversion has stopped; the next start continues it')
    )
  }

  /** Stops all work until {@link resume}. Resolves when no write and no compaction is running. */
  async suspend(): Promise<void> {
    this.#isSuspended = true
    this.#running?.stopping.abort()
    await this.settled
  }

  resume(): void {
    this.#isSuspended = false
    void this.settled.then(() => this.start())
  }

  /** Returns all entries to the form before an upgrade, so that its rollback is one write. Sweeping stays suspended afterwards. */
  async rewind(upgrade: ConvertingUpgrade, signal: AbortSignal): Promise<void> {
    const { db, store, lane, simulations, random } = this.#init
    await this.suspend()
    await this.#run(async stopped => {
      const layer = await lane.runExclusive(async () => {
        const writes = new WriteLayer()
        const [meta, conversion] = findOrReopenConversion(simulations.meta, upgrade, random, writes)
        if (meta !== simulations.meta) await simulations.storeMeta(meta, store, writes)
        return db.findLayer(conversion) ?? db.mount(conversion, upgrade.code)
      })
      await this.#move(layer, 'back', AbortSignal.any([signal, stopped]))
    })
  }

  #run(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const stopping = new AbortController()
    const working = work(stopping.signal).finally(() => (this.#running = this.#moving = undefined))
    // The caller handles the error.
    this.#running = { stopping, done: working.catch(() => undefined) }
    return working
  }

  async #sweepAll(signal: AbortSignal): Promise<void> {
    const { db, store, lane, simulations, log, onFinished } = this.#init
    while (!signal.aborted && !simulations.isOnTrial) {
      const due = listActiveConversions(simulations.meta).find(each => isSweepDue(simulations.meta, each))
      const layer = due && db.findLayer(due)
      if (due === undefined || layer === undefined) return
      await this.#move(layer, 'forward', signal)
      if (layer.cursor !== layer.end) return
      await lane.runExclusive(() => simulations.storeMeta(finishConversion(simulations.meta, due), store))
      log.info({ version: due.version }, 'all entries have their new form')
      onFinished()
    }
  }

  /** Moves a cursor as far as it goes, or until `signal` aborts. */
  async #move(layer: ConversionLayer, direction: 'forward' | 'back', signal: AbortSignal): Promise<void> {
    const { db, store, calls, limits } = this.#init
    const [{ version }, goal] = [layer.record, direction === 'forward' ? layer.end : layer.start]
    if (layer.cursor === goal) return
    const pace = new BackgroundThrottle({ calls, signal, isLagging: () => findDatabaseLag(db) })
    const share = (await this.#estimateBytesBefore(layer, layer.end)) / 16
    const roundBytes = Math.min(compactionBytes.max, Math.max(compactionBytes.min, share))
    const isMoving = (): boolean => layer.cursor !== goal && !signal.aborted
    const step = () => db.moveCursor(layer, direction, limits.sweepStepEntries)
    const done = new AbortController()
    void keepDatabaseFilesOpen(db, done.signal)
    try {
      while (isMoving()) {
        if (direction === 'forward') await this.#waitForDiskSpace(version, signal)
        this.#moving = { version, phase: direction === 'forward' ? 'sweeping' : 'reverting' }
        const from = layer.cursor
        let bytes = 0
        while (bytes < roundBytes && isMoving()) {
          bytes += await pace.measureDiskAccess(() => store.runBackgroundWrite(step))
          await pace.pauseAfterStep()
        }
        const [lower = from, upper = from] = [from, layer.cursor].sort()
        if (!signal.aborted) await this.#compact(layer, lower, upper)
      }
    } finally {
      done.abort()
    }
  }

  async #compact(layer: ConversionLayer, lower: ByteKey, upper: ByteKey): Promise<void> {
    for (const { from, to } of layer.listChangedSpans(lower, upper)) await compactRange(this.#init.db, from, to)
  }

  async #waitForDiskSpace(version: number, signal: AbortSignal): Promise<void> {
    const { location } = this.#init.db as { readonly location?: string }
    while (location !== undefined && !signal.aborted && (await measureFreeDiskBytes(location)) < freeBytesMin) {
      this.#moving = { version, phase: 'disk' }
      // The timer rejects only if the signal aborts.
      await wait(diskPollIntervalMs, undefined, { signal }).catch(() => undefined)
    }
  }

  /** Estimates the share of the data that has its new form. It is 0 only if the cursor is at the start. */
  async #estimateShare(layer: ConversionLayer): Promise<number> {
    if (layer.cursor === layer.start) return 0
    const done = await this.#estimateBytesBefore(layer, layer.cursor)
    return Math.min(1, (done + 1) / ((await this.#estimateBytesBefore(layer, layer.end)) + 1))
  }

  async #estimateBytesBefore(layer: ConversionLayer, end: ByteKey): Promise<number> {
    let bytes = 0
    for (const { from, to } of layer.listChangedSpans(layer.start, end))
      bytes += await estimateRangeBytesOnDisk(this.#init.db, from, to)
    return bytes
  }
}

/**
 * Returns the conversion that a rollback of this upgrade undoes, and a `meta` record that lists it. If the conversion was finished, the
 * caller must store that record together with `writes`.
 */
export function findOrReopenConversion(
  meta: StateMeta,
  upgrade: ConvertingUpgrade,
  random: () => number,
  writes: WriteLayer
): [StateMeta, UnfinishedConversion] {
  const unfinished = findConversionToUndo(meta, upgrade.version)
  if (unfinished !== undefined) return [meta, unfinished]
  const reopened = reopenConversion(meta, upgrade, random)
  const conversion = reopened.conversions?.at(-1) as UnfinishedConversion
  ConversionLayer.markAsSwept(conversion, writes)
  return [reopened, conversion]
}

function isSweepDue({ conversions = [], kept = [] }: StateMeta, conversion: UnfinishedConversion): boolean {
  const { state, space } = conversion
  const isNewest = conversions.findLast(each => each.state === state && changesEntries(each))?.space === space
  return !isNewest || !kept.some(each => each.checkpoint !== undefined && each.spaces.object === state)
}

/** False if the upgrade changes only methods. Its sweep then writes nothing, and need not wait. */
function changesEntries({ layout: { converted, rebuilt, rebuildsUntyped } }: UnfinishedConversion): boolean {
  return converted.length + rebuilt.length > 0 || rebuildsUntyped
}
