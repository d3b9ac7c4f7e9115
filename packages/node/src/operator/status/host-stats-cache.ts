import type { HostProcessStats } from '@instar/host'
import type { Logger } from 'pino'

interface HostStatsCacheInit {
  readonly host: { stats(): Promise<HostProcessStats>; callCount(): number }
  readonly onUpdate: () => void
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  readonly log: Pick<Logger, 'debug'>
}

const busyEveryMs = 1000
const idleEveryMs = 10_000
/** A peer counts as idle after this time without calls or other work. */
const idleAfterMs = 3000

/** Polls the host's statistics, so that a status request never waits for the host. An idle peer polls less often, to save processor time. */
export class HostStatsCache {
  readonly #init: HostStatsCacheInit
  readonly #timer = setInterval(() => this.#maybePoll(), busyEveryMs).unref()
  #stats: HostProcessStats | undefined
  #updatedAtMs = 0
  #busyAtMs = 0

  constructor(init: HostStatsCacheInit) {
    this.#init = init
  }

  /** The most recent statistics, with the current uptime. Undefined before the first poll. */
  get stats(): HostProcessStats | undefined {
    const stats = this.#stats
    if (stats?.uptimeMs === undefined) return stats
    return { ...stats, uptimeMs: stats.uptimeMs + this.#init.now() - this.#updatedAtMs }
  }

  /**
   * Switches back from slow idle polling to one poll per second. Service calls are detected automatically, so call this method when
   * anything else may have changed the statistics.
   */
  wake(): void {
    this.#busyAtMs = this.#init.now()
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #maybePoll(): void {
    const { host, now, onUpdate, log } = this.#init
    if (this.#stats?.calls.total !== host.callCount() || hasWork(this.#stats)) this.wake()
    if (now() - this.#busyAtMs > idleAfterMs && now() - this.#updatedAtMs < idleEveryMs) return
    host.stats().then(
      stats => {
        this.#stats = stats
        this.#updatedAtMs = now()
        onUpdate()
      },
      (thrown: unknown) => log.debug({ err: thrown }, 'the host did not report its status')
    )
  }
}

function hasWork({ serving, switching, calls, outbox, building = [], conversions = [] }: HostProcessStats): boolean {
  const isBuilding = building.length > 0 || conversions.some(each => each.phase === 'sweeping')
  return !serving || switching || calls.running > 0 || (outbox?.waiting ?? 0) > 0 || isBuilding
}
