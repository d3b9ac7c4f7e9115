/** The value of `ctx.caller` in a command or flow that a timer runs, including all steps of that flow. No peer or client can have this id. */
export const timerCaller = 'timer'

/** When a timer runs its command. Set at least one of `afterMs`, `atMs` and `everyMs`. Do not combine `afterMs` with `atMs`. */
export interface TimerOptions {
  /** The time from now until the first run. */
  readonly afterMs?: number
  /** The time of the first run, in milliseconds since 1970. If that time is in the past, the command runs immediately. */
  readonly atMs?: number
  /** Repeats the command at this interval (at least 100 ms). After several missed runs, the command runs only once to catch up. */
  readonly everyMs?: number
  /**
   * If true, the timer calls whichever version the peer runs when the timer fires, also after an upgrade that is written by hand. That needs
   * the same method with the same types, or a derived conversion. Otherwise the timer keeps calling its contract, as it does by default.
   */
  readonly anyVersion?: boolean
}
