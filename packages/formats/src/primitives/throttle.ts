/**
 * Creates a throttle: a function that returns true at most once per `spanMs` for each key. If the throttle holds `keysMax` keys, it forgets
 * them all.
 */
export function createThrottle<K>(init: { spanMs: number; now: () => number; keysMax?: number }): (key: K) => boolean {
  const { spanMs, now, keysMax = 1024 } = init
  const last = new Map<K, number>()
  return key => {
    const time = now()
    const before = last.get(key)
    if (before !== undefined && time - before < spanMs) return false
    if (last.size >= keysMax) last.clear()
    last.set(key, time)
    return true
  }
}
