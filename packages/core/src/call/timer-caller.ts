// The peer calls a timer's command in the name of the caller that set the timer. So a timer that crashes the host does not get the timers
// of other callers banned. No identity contains a space, so no remote caller can have such a name.
const prefix = 'timer of '

/** Returns the caller name for the timers that this caller sets. A timer that sets another timer passes its own name on. */
export function toTimerCaller(caller: string): string {
  return prefix + originalCaller(caller)
}

/** Whether this name is a result of {@link toTimerCaller}. */
export function isTimerCaller(caller: string): boolean {
  return caller.startsWith(prefix)
}

/** Returns the caller that set a timer, and any other caller unchanged. Rules that count callers use it, so that none counts twice. */
export function originalCaller(caller: string): string {
  return isTimerCaller(caller) ? caller.slice(prefix.length) : caller
}
