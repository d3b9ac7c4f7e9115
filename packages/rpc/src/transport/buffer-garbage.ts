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

/** What matters most for a transport. With `memory`, minor collections are more frequent, and major ones are not postponed. */
export type Priority = 'speed' | 'memory'

const mebibyte = 1024 * 1024
const checkEveryBytes = mebibyte / 4
/** A minor collection starts when all buffers together have grown by this much. A buffer that survives two waits for a major one. */
const minorAfterBytes = { speed: 32 * mebibyte, memory: 4 * mebibyte }
/** Major collections are postponed while buffers grow by this much, which is V8's own smallest step. */
const busyAfterBytes = 8 * mebibyte
/** The most garbage that may wait for a major collection. V8 itself decides for a heap that is larger than this. */
const majorAfterBytesMax = 96 * mebibyte
/** A host has a small heap. With the factor 3, which is V8's own maximum, its major collections would begin before the minor ones. */
const growthInHeapsMax = 10
/** The usual limit applies again after this time without such growth. */
const quietMs = 1000

let isEnabled = false
let uncheckedBytes = 0
/** The lowest size of all buffers since the last collection from here. V8's own collections lower it too. */
let lowestBytes = Infinity
let collect: NodeJS.GCFunction | undefined
const wanted = { buffers: 0, usual: 0 }
let growthPercent = 0
let quiet: NodeJS.Timeout | undefined

/** Lets {@link maybeCollectBuffers} change V8's flags in this process. */
export function enableBufferCollection(): void {
  isEnabled = true
}

/** Counts bytes that a transport has sent or received, and frees dead buffers if many were allocated. Never throws. */
export function maybeCollectBuffers(bytes: number, priority: Priority = 'speed'): void {
  uncheckedBytes += bytes
  if (uncheckedBytes < checkEveryBytes || !isEnabled) return
  uncheckedBytes = 0
  try {
    const { external_memory: nowBytes, used_heap_size: heapBytes } = getHeapStatistics()
    lowestBytes = Math.min(lowestBytes, nowBytes)
    if (priority === 'speed' && nowBytes - lowestBytes >= busyAfterBytes) postponeMajorCollections(heapBytes)
    if (nowBytes - lowestBytes < minorAfterBytes[priority]) return
    lowestBytes = nowBytes
    collect ??= findCollector()
    collect({ type: 'minor' })
  } catch {
    // A confined process or another runtime refuses these functions. Its calls are only slower.
    isEnabled = false
  }
}

/** Returns V8's function `gc`. Only a context that is created while the flag is set has it. */
function findCollector(): NodeJS.GCFunction {
  if (globalThis.gc !== undefined) return globalThis.gc
  setFlagsFromString('--expose-gc')
  try {
    return runInNewContext('gc') as NodeJS.GCFunction
  } finally {
    setFlagsFromString('--no-expose-gc')
  }
}

function postponeMajorCollections(heapBytes: number): void {
  // Whole multiples of the heap keep changes of the flag rare.
  setHeapGrowth({ buffers: 100 * Math.min(growthInHeapsMax, Math.floor(majorAfterBytesMax / heapBytes)) })
  quiet ??= setTimeout(setHeapGrowth, quietMs, { buffers: 0 }).unref()
  quiet.refresh()
}

/** Sets by how many percent the heap may grow after the next major collection. `buffers` overrides `usual`. If both are 0, V8 decides. */
export function setHeapGrowth(change: Partial<typeof wanted>): void {
  // The flag applies to all threads, and a worker can end before its timer has reset the flag.
  if (!isMainThread || process.execArgv.some(each => /^--heap.growing.percent/.test(each))) return
  const { buffers, usual } = Object.assign(wanted, change)
  const percent = buffers === 0 ? usual : buffers
  if (percent !== growthPercent) setFlagsFromString(`--heap-growing-percent=${percent}`)
  growthPercent = percent
}
