import type { Now } from '@instar/core'

// A peer uses two clocks (§11). The wall clock is for dates. The monotonic clock is for durations: it starts at 0 with the process and
// never runs backwards.
export const wallMs = (): number => Date.now()
export const monoMs = (): number => performance.now()

/** Returns the current wall clock time and monotonic time, in the form that the core's functions take. */
export const sampleClocks = (): Now => ({ wallMs: wallMs(), monoMs: monoMs() })
