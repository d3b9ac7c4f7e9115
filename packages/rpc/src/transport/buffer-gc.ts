// Each read, encryption and decryption allocates a buffer, which is garbage a moment later. V8 starts its cheap minor garbage collection
// when the JavaScript heap fills, but the bytes of buffers lie outside that heap. They do count towards the next major collection, which
// begins after only 8 MB in a small heap. With large payloads, Node 24 thus spends more than half of its time in major collections.
//
// This file does two things while many bytes flow. It starts minor collections, which free most buffers. It also lets the heap grow further
// before a major collection, because the buffers of running calls survive the minor ones. Node offers both only through V8's flags.
// Flags apply to a whole process, so only peers and hosts enable this. The client library runs in its user's process, and never does.

import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isMainThread } from 'node:worker_threads'

/**
 * Whether a transport favours speed or low memory use. With `memory`, minor garbage collections are more frequent, and major ones are not
 * postponed.
 */
export type TransportPriority = 'speed' | 'memory'

const mebibyte = 1024 * 1024
const checkEveryBytes = mebibyte / 4
/**
 * A minor garbage collection starts when all buffers together have grown by this much. A buffer that survives two minor collections is
 * freed only by a major one.
 */
const minorGcThresholdBytes = { speed: 32 * mebibyte, memory: 4 * mebibyte }
/**
 * Major garbage collections are postponed once buffers have grown by this much. By default, V8 allows at least this much growth between two
 * major collections.
 */
const busyThresholdBytes = 8 * mebibyte
/** The most garbage that may accumulate before a major collection. If the heap is larger than this, V8's default growth limit applies. */
const garbageBytesMax = 96 * mebibyte
/**
 * The maximum heap growth before a major garbage collection, in multiples of the heap size. V8's own maximum of 3 is too low for the small
 * heap of a host process: a major collection would begin before a minor one could free the buffers.
 */
const heapGrowthFactorMax = 10
/** The usual heap growth limit applies again once buffers have not grown by `busyThresholdBytes` for this long. */
const quietMs = 1000

let isEnabled = false
let uncheckedBytes = 0
/** The lowest total size of all buffers since this module last ran a garbage collection. The value also drops when V8 runs a collection by itself. */
let lowestBytes = Infinity
let collect: NodeJS.GCFunction | undefined
const requestedHeapGrowth = { buffers: 0, usual: 0 }
let growthPercent = 0
let quietTimer: NodeJS.Timeout | undefined

/** Lets {@link maybeRunBufferGc} change V8's flags in this process. */
export function enableBufferGc(): void {
  isEnabled = true
}

/** Counts bytes that a transport has sent or received, and runs a minor garbage collection if many buffers were allocated. Never throws. */
export function maybeRunBufferGc(bytes: number, priority: TransportPriority = 'speed'): void {
  uncheckedBytes += bytes
  if (uncheckedBytes < checkEveryBytes || !isEnabled) return
  uncheckedBytes = 0
  try {
    const { external_memory: nowBytes, used_heap_size: heapBytes } = getHeapStatistics()
    lowestBytes = Math.min(lowestBytes, nowBytes)
    if (priority === 'speed' && nowBytes - lowestBytes >= busyThresholdBytes) postponeMajorCollections(heapBytes)
    if (nowBytes - lowestBytes < minorGcThresholdBytes[priority]) return
    lowestBytes = nowBytes
    collect ??= exposeGc()
    collect({ type: 'minor' })
  } catch {
    // A sandboxed process or another JavaScript runtime may forbid these V8 functions. Without them, calls still work but are slower.
    isEnabled = false
  }
}

/** Returns V8's function `gc`. It exists only in a context that is created while the flag `--expose-gc` is set. */
function exposeGc(): NodeJS.GCFunction {
  if (globalThis.gc !== undefined) return globalThis.gc
  setFlagsFromString('--expose-gc')
  try {
    return runInNewContext('gc') as NodeJS.GCFunction
  } finally {
    setFlagsFromString('--no-expose-gc')
  }
}

function postponeMajorCollections(heapBytes: number): void {
  // Round down to whole multiples of the heap size, so that V8's flag rarely changes.
  setHeapGrowth({ buffers: 100 * Math.min(heapGrowthFactorMax, Math.floor(garbageBytesMax / heapBytes)) })
  quietTimer ??= setTimeout(setHeapGrowth, quietMs, { buffers: 0 }).unref()
  quietTimer.refresh()
}

/**
 * Sets the percentage by which the heap may grow after the next major collection. `usual` is the normal setting. `buffers` is the setting
 * while many buffers are allocated, and takes precedence unless it is 0. If both are 0, V8 decides.
 */
export function setHeapGrowth(change: Partial<typeof requestedHeapGrowth>): void {
  // Only the main thread sets the flag, because the flag applies to all threads. A worker could exit before its timer has reset the flag.
  if (!isMainThread || process.execArgv.some(each => /^--heap.growing.percent/.test(each))) return
  const { buffers, usual } = Object.assign(requestedHeapGrowth, change)
  const percent = buffers === 0 ? usual : buffers
  if (percent !== growthPercent) setFlagsFromString(`--heap-growing-percent=${percent}`)
  growthPercent = percent
}
