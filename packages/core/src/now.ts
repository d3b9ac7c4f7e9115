/** The time at which an input reaches the core. The core has no other clock (§11). */
export interface Now {
  /** Wall clock time in milliseconds since 1970. It can jump, so it is used only for deadlines and dates. */
  readonly wallMs: number
  /** Monotonic clock in milliseconds, counted from a moment that changes only when the peer restarts. Used for durations. */
  readonly monoMs: number
}
