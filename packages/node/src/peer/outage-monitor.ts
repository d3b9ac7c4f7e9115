import type { CoreEvent, ReportedOutage } from '@instar/core'
import { errorToReason, type InstarError } from '@instar/formats'

/** The facts that can keep a running service from taking calls. The monitor reads them often, so they must be cheap. */
export interface ServiceCondition {
  /** Set if the host process can no longer write its state. */
  readonly writeError: InstarError | undefined
  readonly isDiskFull: boolean
  /** Whether the peer refuses commands, because another copy of it runs. */
  readonly isCopy: boolean
  /** Whether calls wait although the service counts as up, as during a switch or a backup. */
  readonly holdsCalls: boolean
}

export interface OutageMonitorInit {
  readonly condition: () => ServiceCondition
  readonly input: (fact: CoreEvent) => void
  /** Runs before each periodic check; see `Engine.beat`. */
  readonly beat: () => void
}

const checkEveryMs = 1000

/** Reports the start and the end of each outage of a running service to the core. The core stops its serving clock meanwhile (§15). */
export class OutageMonitor {
  readonly #init: OutageMonitorInit
  #reported: ReportedOutage | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(init: OutageMonitorInit) {
    this.#init = init
  }

  start(): void {
    this.#timer = setInterval(() => {
      this.#init.beat()
      this.check()
    }, checkEveryMs).unref()
    this.#init.beat()
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Reports the current outage, if it differs from the last report. */
  check(): void {
    if (this.#timer === undefined) return
    const outage = findOutage(this.#init.condition())
    if (outage?.cause.words === this.#reported?.cause.words) return
    this.#reported = outage
    this.#init.input({ fact: 'outage', outage })
  }

  /** Notices the end of an outage at once, so that a trial does not lose its first second to its own switch. */
  onStateChanged(): void {
    if (this.#reported !== undefined) queueMicrotask(() => this.check())
  }
}

function findOutage({ writeError, isDiskFull, isCopy, holdsCalls }: ServiceCondition): ReportedOutage | undefined {
  if (isDiskFull) return { cause: { code: 'diskFull', words: 'the disk is full' } }
  if (writeError !== undefined) return { cause: errorToReason(writeError, 'machine') }
  if (isCopy) return { cause: { code: 'machine', words: 'it takes no commands, because another copy of it runs' } }
  if (!holdsCalls) return undefined
  return { cause: { code: 'machine', words: 'calls wait for a switch or a backup' }, isPlanned: true }
}
