/** While calls arrive, background work gets an eighth of the time: each pause is seven times as long as the work before it. */
export const restFactor = 7

/** Pauses background work. The pause is `factor` times as long as the work took. With the factor 0, it only lets other events run first. */
export function rest(tookMs: number, factor: number): Promise<void> {
  const ms = tookMs * factor
  return new Promise(resolve => (ms < 1 ? setImmediate(resolve) : setTimeout(resolve, ms)))
}
