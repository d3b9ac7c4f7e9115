import { setTimeout as delay } from 'node:timers/promises'
import { computeBackoffMs, formatDuration, formatHintToRaiseTimeout } from '@instar/formats'
import type { ReadinessFailure } from './readiness.js'

/** A running process of a program, as the watchdog sees it. */
export interface WatchedProcess {
  readonly version: number
  /** The name of the process. Absent if the program has only one process. */
  readonly process?: string | undefined
  /** Whether the program is a node of a cluster. The watchdog never restarts such a program, because the cluster may be why it does not respond. */
  readonly isReplicated: boolean
  /** Runs the `ready` check. Rejects if the peer could not run the check, which does not count against the program. */
  readonly check: () => Promise<ReadinessFailure | undefined>
  /** Returns how many responses the program has sent to callers so far. */
  readonly answers: () => number
  readonly restart: (cause: string) => void
}

export interface ProgramWatchdogInit {
  /** The watchdog restarts a process that has not responded at all for this long. */
  readonly silenceMs: number
  /** Called when `problem` has changed. */
  readonly onChange: (problem: string | undefined) => void
}

/** The number of checks within `silenceMs`. With the default `silenceMs`, the watchdog checks every five seconds. */
const checksPerSilence = 12
/** The watchdog reacts only after this many failed checks in a row. One is not enough, because the peer itself may have been stalled. */
const missesMin = 2
/** The restart backoff: each restart doubles the time for which a process may be unresponsive, up to this factor. */
const backoffFactorMax = 16
/** The restart backoff is reset after this many passed checks in a row. */
const passesToResetBackoff = 120

/**
 * Polls the `ready` check of each process of the running program. Reports a process that is not ready, and restarts one that does not
 * respond at all.
 */
export class ProgramWatchdog {
  readonly #init: ProgramWatchdogInit
  readonly #restarts = new Map<WatchedProcess['process'], number>()
  readonly #problems = new Map<WatchedProcess['process'], string>()

  constructor(init: ProgramWatchdogInit) {
    this.#init = init
  }

  /** A message for the operator about the processes that are not ready, or undefined if all are ready. */
  get problem(): string | undefined {
    return this.#problems.size === 0 ? undefined : [...this.#problems.values()].join(' ')
  }

  /** Watches one run of a process until `signal` aborts, or until the watchdog has asked for a restart. Never rejects. */
  async watch(program: WatchedProcess, signal: AbortSignal): Promise<void> {
    const { silenceMs } = this.#init
    const { process } = program
    let [passes, misses, answers, answeredMs] = [0, 0, program.answers(), performance.now()]
    signal.addEventListener('abort', () => this.#report(process, undefined))
    for (;;) {
      const unready = await delay(silenceMs / checksPerSilence, undefined, { signal })
        .then(program.check)
        .catch(() => 'unknown' as const)
      if (signal.aborted) return
      if (unready === 'unknown' || unready?.isSilent !== true || program.answers() > answers)
        answeredMs = performance.now()
      answers = program.answers()
      if (unready === 'unknown') continue
      if (unready === undefined) {
        misses = 0
        if (++passes >= passesToResetBackoff) this.#restarts.delete(process)
        this.#report(process, undefined)
        continue
      }
      passes = 0
      if (++misses < missesMin) continue
      const restart = (this.#restarts.get(process) ?? 0) + 1
      const allowedMs = computeBackoffMs({ retryMinMs: silenceMs, retryMaxMs: silenceMs * backoffFactorMax }, restart)
      this.#report(process, describeUnreadyProcess(program, unready, allowedMs))
      if (program.isReplicated || performance.now() - answeredMs < allowedMs) continue
      this.#restarts.set(process, restart)
      program.restart(
        `the ${describeVersionProcess(program)} gave no answer for ${formatDuration(allowedMs)} ${formatHintToRaiseTimeout('programSilenceMs')}`
      )
      return
    }
  }

  #report(process: WatchedProcess['process'], problem: string | undefined): void {
    if (problem === this.#problems.get(process)) return
    if (problem === undefined) this.#problems.delete(process)
    else this.#problems.set(process, problem)
    this.#init.onChange(this.problem)
  }
}

/** Names a process in a message, as in `process worker of version 2`. */
export function describeVersionProcess({ version, process }: Pick<WatchedProcess, 'version' | 'process'>): string {
  return `${process === undefined ? 'program' : `process ${process}`} of version ${version}`
}

function describeUnreadyProcess(
  program: WatchedProcess,
  { words, isSilent }: ReadinessFailure,
  allowedMs: number
): string {
  const what = `The ${describeVersionProcess(program)} is not ready: ${words}.`
  if (program.isReplicated) return `${what} The peer does not restart a replicated program: check its cluster.`
  return isSilent
    ? `${what} The peer restarts it after ${formatDuration(allowedMs)} without any answer.`
    : `${what} \`instar log\` shows its output.`
}
