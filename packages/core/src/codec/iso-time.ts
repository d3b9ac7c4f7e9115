/** Formats a wall-clock time, for example as `2026-03-01T12:00:00.000Z`. */
export function toIsoTime(ms: number): string {
  return new Date(ms).toISOString()
}
