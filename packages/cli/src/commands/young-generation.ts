// V8 doubles its young generation whenever enough objects have survived garbage collections, no matter over how long a time. So even light,
// steady work grows the young generation to 128 MB, which is more than the rest of a peer uses. A fixed limit (`--max-semi-space-size`)
// would slow down a busy peer, and works only on Node's command line. V8 reads the growth factor each time it wants to grow, so a running
// process can change that factor.
//
// In a small young generation, most objects of a burst of requests survive a collection. V8 may conclude that such objects live long, and
// allocate them in the old generation from then on (pretenuring). Each such object would keep its finished request in memory until a major
// collection.

import { PerformanceObserver } from 'node:perf_hooks'
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import type { Peer } from '@instar/node'

/** The process counts as busy if at least `collections` garbage collections have run in the last `withinMs`. */
const busyThreshold = { collections: 50, withinMs: 5000 }
/**
 * While the peer installs a release or mostly handles gossip, only the garbage collections within this shorter window count towards
 * `busyThreshold`. Otherwise such background work would make the process count as busy, although it gains little from more memory.
 */
const backgroundWindowMs = 500
/**
 * The heap limits under light load. Without them, V8 may let the heap grow to four times the size of its live objects. The uncollected
 * garbage would also hold native memory, which `malloc` does not return to the system even after a collection.
 */
const lightLoad = { youngBytesMax: 32 * 2 ** 20, heapGrowthPercent: 20 }
/**
 * The heap settings while the peer mostly handles gossip. If the young generation were smaller than `youngBytes`, the objects of each batch
 * of gossip would survive two garbage collections. V8 would then promote them, and they would fill the old generation.
 */
const gossipLoad = { youngBytes: 12 * 2 ** 20, heapGrowthPercent: 30 }

/**
 * Reduces the memory that V8 uses in this process. It lets the young generation grow only while the process is busy; V8 itself shrinks that
 * generation when the process is idle. It also turns off pretenuring (allocating directly in the old generation), and limits the garbage in
 * the old generation while the load is light.
 *
 * Call this function only after the compiled code is cached, because it changes V8's flags, and V8 refuses cached code that was compiled
 * with other flags.
 */
export function limitV8YoungGeneration(
  peer: Pick<Peer, 'isInstalling' | 'isMostlyGossiping'>,
  setHeapGrowth: (to: { usual: number }) => void
): void {
  let timesMs: number[] = []
  let mayGrow = false
  const apply = (): void => setFlagsFromString(`--semi-space-growth-factor=${mayGrow ? 2 : 1}`)
  apply()
  setFlagsFromString('--no-allocation-site-pretenuring')
  new PerformanceObserver(list => {
    timesMs = [...timesMs, ...list.getEntries().map(each => each.startTime)].slice(-busyThreshold.collections)
    const isGossiping = peer.isMostlyGossiping()
    if (isGossiping || peer.isInstalling())
      timesMs = timesMs.filter(each => performance.now() - each < backgroundWindowMs)
    const isBusy = performance.now() - (timesMs.at(-busyThreshold.collections) ?? -Infinity) < busyThreshold.withinMs
    // Also check the size of the young generation. If it is large, garbage collections are rare even under full load, so a low rate of
    // collections does not prove that the load is light.
    const youngBytes = getHeapSpaceStatistics().find(each => each.space_name === 'new_space')?.space_size ?? 0
    const usual = youngBytes > lightLoad.youngBytesMax ? 0 : lightLoad.heapGrowthPercent
    setHeapGrowth({ usual: isBusy ? 0 : isGossiping ? gossipLoad.heapGrowthPercent : usual })
    const needsRoom = isBusy || (isGossiping && youngBytes < gossipLoad.youngBytes)
    if (needsRoom === mayGrow) return
    mayGrow = needsRoom
    apply()
  }).observe({ type: 'gc' })
}
