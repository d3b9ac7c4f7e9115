import type { StateMeta } from '@instar/formats'
import { decodeValue } from '../codec/codec.js'
import { addEarlierCall, listCallsBefore } from '../codec/earlier-calls.js'
import { toKeySpacePrefix, toUndoKeySpace } from '../state/key-spaces.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import { iterateEntryChunks } from '../state/merged-entries.js'
import { CommandStateAccess } from '../state/request-access.js'
import type { StateStore } from '../state/store.js'
import { toPrefixKeyRange } from '../state/view.js'
import {
  decodeTimer,
  encodeTimer,
  isTimerFailingRepeatedly,
  membersChangedTimerName,
  runningRevisionPlaceholder,
  withConvertedCall,
  type StoredTimer
} from './timer.js'

interface TimerSummary {
  /** The number of timers per contract version. Versions without timers are omitted. */
  readonly counts: Readonly<Record<string, number>>
  /** The contract of the arguments of the timers with `anyVersion`. If absent, it is the contract of the `meta` record. */
  readonly anyVersionRevision?: number | undefined
  /** The latest system time at which a timer was written. */
  readonly clockMs: number
  /** The method name and the hash of the member list for which the `onMembersChanged` timer was last set. */
  readonly members?: string | undefined
  /** The names of some timers that keep failing. The list is stale if Instar 0.4.0 has used the state, so readers check each timer. */
  readonly failing?: readonly string[] | undefined
}

type TimerCall = Pick<StoredTimer, 'method' | 'args'>

const summaryKey = 't!summary'
const failingNamesMax = 10

/**
 * Stores timers in the state database, outside the states that upgrades replace. Each contract version has a queue sorted by time, and an
 * index maps timer names to queue entries. Nothing is loaded into memory, so the number of timers does not affect a host's startup time.
 */
export class TimerTable {
  readonly #store: StateStore
  readonly #meta: () => StateMeta

  constructor(store: StateStore, meta: () => StateMeta) {
    this.#store = store
    this.#meta = meta
  }

  /**
   * Returns the stored summary of all timers.
   * @param layer uncommitted writes, which take priority over the stored summary
   */
  summary(layer?: WriteLayer): TimerSummary {
    const bytes = this.#read(summaryKey, layer)
    return bytes === undefined ? { counts: {}, clockMs: 0 } : (JSON.parse(bytes.toString()) as TimerSummary)
  }

  get(name: string, layer?: WriteLayer): StoredTimer | undefined {
    const key = this.#read(indexKey(name), layer)
    const bytes = key && this.#read(key.toString('latin1'), layer)
    return bytes && decodeTimer(bytes)
  }

  /** Adds the writes that replace or remove a timer. The caller must commit the layer before another command runs. */
  put(layer: WriteLayer, name: string, timer: StoredTimer | undefined): void {
    const old = this.get(name, layer)
    if (old === undefined && timer === undefined) return
    const summary = this.summary(layer)
    const counts = { ...summary.counts }
    if (old !== undefined) {
      this.#write(layer, queueKey(old), null)
      counts[old.revision] = (counts[old.revision] ?? 0) - 1
    }
    if (timer !== undefined) {
      this.#write(layer, queueKey(timer), encodeTimer(timer))
      counts[timer.revision] = (counts[timer.revision] ?? 0) + 1
    }
    this.#write(layer, indexKey(name), timer === undefined ? null : Buffer.from(queueKey(timer), 'latin1'))
    const names = new Set([...(summary.failing ?? []), name])
    const failing = [...names].filter(each => isTimerFailingRepeatedly(each === name ? timer : this.get(each, layer)))
    this.putSummary(layer, {
      ...summary,
      failing: failing.length === 0 ? undefined : failing.slice(0, failingNamesMax),
      counts: Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0)),
      clockMs: Math.max(summary.clockMs, timer?.writtenMs ?? 0)
    })
  }

  /**
   * A rollback can make a timer run again. This method records the hashes of the calls that the first run has queued, so that the second
   * run skips them. It does nothing if a rollback would not repeat the run. Call it after calling `put` for the same timer.
   */
  markSent(layer: WriteLayer, { name, dueMs }: StoredTimer, hashes: readonly string[]): void {
    const meta = this.#meta()
    if (meta.before === undefined) return
    const prefix = toKeySpacePrefix(toUndoKeySpace(meta))
    const undoKey = prefix + (this.#read(prefix + indexKey(name), layer)?.toString('latin1') ?? '')
    const bytes = this.#read(undoKey, layer)
    const original = bytes && decodeTimer(bytes)
    if (original?.dueMs === dueMs)
      layer.entries.set(undoKey, encodeTimer({ ...original, sent: [...(original.sent ?? []), ...hashes] }))
  }

  /** Before an upgrade, notes which contract the timers with `anyVersion` have. */
  recordAnyVersionRevision(layer: WriteLayer): void {
    const summary = this.summary(layer)
    if (summary.counts[runningRevisionPlaceholder] !== undefined && summary.anyVersionRevision === undefined)
      this.putSummary(layer, { ...summary, anyVersionRevision: this.#meta().revision })
  }

  /**
   * Adds the writes that convert the timers with `anyVersion` to a contract, unless they have it already. A timer that cannot be converted
   * becomes an ordinary timer of its own contract.
   */
  async convertAnyVersion(
    layer: WriteLayer,
    revision: number,
    createConverter: (from: number) => (call: TimerCall) => Promise<TimerCall | undefined>
  ): Promise<void> {
    const { counts, anyVersionRevision: from = this.#meta().revision } = this.summary(layer)
    if (from === revision) return
    if (counts[runningRevisionPlaceholder] !== undefined) {
      const convert = createConverter(from)
      for await (const timer of this.queue(runningRevisionPlaceholder)) {
        // The host sets this timer again if its method changes.
        if (timer.name === membersChangedTimerName) continue
        const { method, args } = timer
        const call = timer.earlier?.find(each => each.revision === revision) ?? (await convert(timer))
        const hasArguments = (decodeValue(args) as unknown[]).length > 0
        if (call?.method === method && !hasArguments && Buffer.compare(call.args, args) === 0) continue
        const earlier =
          call !== undefined && from < revision
            ? addEarlierCall(timer.earlier, { revision: from, method, args })
            : listCallsBefore(timer.earlier, call ? revision : from)
        this.put(layer, timer.name, withConvertedCall(timer, call ?? timer, call ? timer.revision : from, earlier))
      }
    } else if (this.summary(layer).anyVersionRevision === undefined) return
    this.putSummary(layer, { ...this.summary(layer), anyVersionRevision: revision })
  }

  putSummary(layer: WriteLayer, summary: TimerSummary): void {
    this.#write(layer, summaryKey, Buffer.from(JSON.stringify(summary)))
  }

  /** Reads the timers of a contract version, earliest first. */
  async *queue(revision: number): AsyncGenerator<StoredTimer> {
    const source = new CommandStateAccess(this.#store).entries(toPrefixKeyRange(queuePrefix(revision)), false, -1)
    for await (const part of iterateEntryChunks(source, 64))
      yield* part.flatMap(([, value]) => decodeTimer(value) ?? [])
  }

  #read(key: ByteKey, layer: WriteLayer | undefined): Buffer | undefined {
    const own = layer?.get(key)
    return own === undefined ? this.#store.read(key) : (own ?? undefined)
  }

  /**
   * Writes a key. If a rollback would restore a copy of the state, also saves the key's original value, so that the rollback can restore
   * the key too (see `toUndoKeySpace`).
   */
  #write(layer: WriteLayer, key: ByteKey, value: Buffer | null): void {
    const meta = this.#meta()
    const undoKey = toKeySpacePrefix(toUndoKeySpace(meta)) + key
    if (meta.before !== undefined && this.#read(undoKey, layer) === undefined)
      layer.entries.set(undoKey, this.#read(key, layer) ?? Buffer.alloc(0))
    layer.entries.set(key, value)
  }
}

function indexKey(name: string): ByteKey {
  return `t!name!${Buffer.from(name).toString('latin1')}`
}

function queuePrefix(revision: number): ByteKey {
  return `t!queue!${revision}!`
}

function queueKey({ revision, nextMs, name }: StoredTimer): ByteKey {
  return `${queuePrefix(revision)}${Math.ceil(nextMs).toString(16).padStart(14, '0')}!${Buffer.from(name).toString('latin1')}`
}
