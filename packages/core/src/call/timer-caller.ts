// A timer's command runs under a caller name made of this prefix and the name of the caller that set the timer. So if the timer crashes the
// host process, the resulting ban applies only to that caller's timers. Remote callers cannot fake such a name, because real identities
// contain no spaces.
const prefix = 'timer of '

/** Returns the caller name under which this caller's timers run. A timer that is set by another timer keeps the same name. */
export function toTimerCallerName(caller: string): string {
  return prefix + stripTimerCallerPrefix(caller)
}

/** Whether this name is a result of {@link toTimerCallerName}. */
export function isTimerCaller(caller: string): boolean {
  return caller.startsWith(prefix)
}

/** Returns the caller that set a timer. Any other caller name is returned unchanged. */
export function stripTimerCallerPrefix(caller: string): string {
  return isTimerCaller(caller) ? caller.slice(prefix.length) : caller
}
