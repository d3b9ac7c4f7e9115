/** Formats a wall-clock time, for example as `2026-03-01T12:00:00.000Z`. */
export function toIsoTime(ms: number): string {
  return new Date(ms).toISOString()
}

/** Formats an expiry time like {@link toIsoTime}. Returns undefined for `Infinity`, which means that there is no expiry. */
export function toIsoExpiry(wallMs: number): string | undefined {
  return wallMs === Infinity ? undefined : toIsoTime(wallMs)
}
