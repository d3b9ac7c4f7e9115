import { AsyncResource } from 'node:async_hooks'
import { messageOf } from '@instar/formats'
import type { ReadEntry } from '../definition/define-class.js'
import { LazyStateEntry } from '../build/state-mapping.js'
import { formatStateKey } from '../build/entry-converter.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'
import type { StateStore } from '../state/store.js'
import { stripKeySpacePrefix } from '../state/key-spaces.js'

/** The maximum number of written keys that wait to be checked. Further keys are skipped: finding one unreadable entry is enough. */
const pendingKeysMax = 1000
/** The maximum share of CPU time spent on checking entries, so that calls are not slowed down. */
const cpuShareMax = 0.02

/** The maximum length of the reported `readEntry` error. It is short because other peers truncate long messages. */
const errorLengthMax = 100

interface RollbackCompatibilityCheckInit {
  readonly store: StateStore
  /** The key prefix of the object's state. */
  readonly prefix: ByteKey
  readonly readEntry: ReadEntry
  /** Called once, with the first entry that the old class cannot read: the key, and the error of `readEntry`. */
  readonly onUnreadable: (entry: string, error: string) => void
}

/**
 * During a trial, checks that the old class can read the entries that the new class writes. This matters because a rollback hands these
 * entries to the old class unchanged (§8). The check runs in the background, and passes the latest value of each written key to the old
 * class's `readEntry`. The check ends at the first unreadable entry. Returns a function that stops the check.
 */
export function startRollbackCompatibilityCheck({
  store,
  prefix,
  readEntry,
  onUnreadable
}: RollbackCompatibilityCheckInit): () => void {
  // The keys waiting to be checked. Values are not queued, to save memory. Each key maps to the async context of the call that wrote it, so
  // that the peer can identify the responsible caller if `readEntry` hangs on that entry.
  const waiting = new Map<ByteKey, AsyncResource>()
  let timer: NodeJS.Timeout | undefined
  let isStopped = false

  const unsubscribe = store.onCommit((layer: WriteLayer) => {
    const writer = new AsyncResource('RollbackReader')
    for (const [key, value] of layer.entries) {
      if (!key.startsWith(prefix)) continue
      if (value === null) waiting.delete(key)
      else if (waiting.size < pendingKeysMax || waiting.has(key)) waiting.set(key, writer)
    }
    if (waiting.size > 0) timer ??= setTimeout(() => void readNext(), 0).unref()
  })

  async function readNext(): Promise<void> {
    const [next] = waiting
    if (next === undefined || isStopped) {
      timer = undefined
      return
    }
    const [key, writer] = next
    waiting.delete(key)
    const begunMs = performance.now()
    try {
      const value = tryReadValue(key)
      if (value !== undefined)
        await writer.runInAsyncScope(() => readEntry(new LazyStateEntry(stripKeySpacePrefix(key), value)))
    } catch (error) {
      reportUnreadable(key, error)
      return
    }
    timer = setTimeout(() => void readNext(), (performance.now() - begunMs) / cpuShareMax).unref()
  }

  function tryReadValue(key: ByteKey): Buffer | undefined {
    try {
      return store.read(key)
    } catch {
      // A database error does not mean that the old class cannot read the entry. Ignore the error, because regular calls report it.
      return undefined
    }
  }

  function reportUnreadable(key: ByteKey, error: unknown): void {
    // The trial may have ended during the read.
    if (isStopped) return
    stop()
    onUnreadable(formatStateKey(key), messageOf(error, errorLengthMax))
  }

  function stop(): void {
    isStopped = true
    unsubscribe()
    clearTimeout(timer)
    waiting.clear()
  }

  return stop
}
