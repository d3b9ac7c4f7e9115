// The caller name of a timer's command is this prefix, followed by the name of the caller that set the timer. If the command crashes the
// host process, the peer bans that combined name. So the ban affects only the timers of that one caller. Remote callers cannot fake such a
// name, because real identities contain no spaces.
const prefix = 'timer of '

/** Returns the caller name under which this caller's timers run. If a timer sets another timer, both run under the same name. */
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
