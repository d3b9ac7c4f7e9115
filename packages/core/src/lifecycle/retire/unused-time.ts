import type { JournalEntry } from '../../state/journal-entries.js'
import { chainIdPrefix } from '../../version-log/version-log.js'
import type { Now } from '../../now.js'
import type { PeerState, Quiet } from '../../state/state.js'
import { wakeAtMono, type Turn } from '../../state/turn.js'
import { defined } from '../../primitives/defined.js'

// A peer retires an old version after a long enough *quiet time*, in which no call has used the version (§14). Refused calls do not count
// as use. The journal stores the quiet time as a duration, for three reasons:
//
// - A peer that restarts every day must still be able to retire a version.
// - Downtime of the peer or its host must not count, because no caller could reach the version then.
// - A clock that jumps must not make the quiet time longer.
//
// All times in this file therefore come from `servingMs`, a clock that pauses while the host is down.

/** How often the peer writes a version's idle time to the journal. A restart loses at most this much idle time. */
const quietWriteEveryMs = 3_600_000

/** Reads a monotonic clock that pauses while the host is down. It starts out equal to the ordinary monotonic clock. */
export function servingMs({ downtime }: Readonly<PeerState>, { monoMs }: Now): number {
  return monoMs - downtime.ms
}

/** Adds the time since the last call of `step` to the downtime, unless a host was running. */
export function countDowntime({ state, now }: Turn): void {
  const { downtime, host } = state
  if (host.status !== 'up') downtime.ms += now.monoMs - downtime.lookMonoMs
  downtime.lookMonoMs = now.monoMs
}

/** Returns when a version was last called. If no call is known, the version counts as unused since the process started. */
export function lastUseOf({ quiet, startedMonoMs }: Readonly<PeerState>, version: number): Readonly<Quiet> {
  return (
    quiet.get(version) ?? {
      fromMs: startedMonoMs,
      usedAtMs: undefined,
      writtenMs: startedMonoMs,
      writtenFromMs: startedMonoMs
    }
  )
}

/** Records a call at this version. */
export function noteUse(turn: Turn, version: number): void {
  const { state, now } = turn
  const quiet = { ...lastUseOf(state, version), fromMs: servingMs(state, now), usedAtMs: now.wallMs }
  state.quiet.set(version, quiet)
  // The running version cannot be retired, so the journal needs no record of its calls.
  if (version >= state.running) return
  // The call resets the version's idle time. Update the journal, or a restart would restore the old idle time.
  if (quiet.writtenMs > quiet.writtenFromMs) write(turn, version, quiet)
}

/** Once an hour, records in the journal how long a version has been unused. */
export function recordUnusedTime(turn: Turn, version: number): void {
  const { state, now } = turn
  const quiet = { ...lastUseOf(state, version) }
  state.quiet.set(version, quiet)
  const dueInMs = Math.max(quiet.writtenMs, quiet.fromMs) + quietWriteEveryMs - servingMs(state, now)
  if (dueInMs <= 0) write(turn, version, quiet)
  else wakeAtMono(turn, now.monoMs + dueInMs)
}

function write({ state, now, entries }: Turn, version: number, quiet: Quiet): void {
  quiet.writtenMs = servingMs(state, now)
  quiet.writtenFromMs = quiet.fromMs
  entries.push(unusedTimeEntry(state, version, quiet))
}

export function unusedTimeEntry(state: Readonly<PeerState>, version: number, quiet: Quiet): JournalEntry {
  return {
    type: 'quiet',
    version,
    chainId: chainIdPrefix(state.log, version) ?? '',
    quietMs: Math.max(0, Math.round(quiet.writtenMs - quiet.writtenFromMs)),
    ...defined({ usedAtMs: quiet.usedAtMs })
  }
}

/** Restores a version's quiet time (its time without calls) from the journal. The peer's downtime is not included. */
export function replayUnusedTime(
  state: PeerState,
  entry: Extract<JournalEntry, { type: 'quiet' }>,
  monoMs: number
): void {
  const fromMs = monoMs - entry.quietMs
  state.quiet.set(entry.version, { fromMs, usedAtMs: entry.usedAtMs, writtenMs: monoMs, writtenFromMs: fromMs })
}
