import { isDeepStrictEqual } from 'node:util'
import type { OldState } from '@instar/core'
import type { ConfigValues } from '@instar/simulator-runtime'
import type { HostProcess } from './host-process.js'

interface IdleWatchInit {
  /** How long a host must be unused. 0 means that no host ever counts as idle. */
  readonly idleMs: number
  /** Returns the operator's current configuration values. */
  readonly config: () => ConfigValues
  /** Whether this host serves, is not broken, and has no running call or switch. */
  readonly isFree: (host: HostProcess) => boolean
  /** Ends the host. Gets its old states, which cannot change until the next host starts. */
  readonly onIdle: (states: readonly OldState[]) => void
}

const idleMsMax = 86_400_000

/** A host with timers or queued calls never counts as idle, so the peer can answer for both without it. */
export const idleHost: Pick<HostProcess, 'timers' | 'outbox'> = {
  timers: {
    takeDue: () => Promise.resolve({ due: [], nextMs: Infinity }),
    list: () => Promise.resolve([]),
    clear: () => Promise.resolve(0)
  },
  outbox: { list: () => Promise.resolve([]), clear: () => Promise.resolve([]) }
}

/**
 * Decides when a host may exit to free its memory. Only the host of a program without simulation objects may, because the peer passes
 * HTTP requests and TCP connections straight to such a program.
 */
export class IdleWatch {
  readonly #init: IdleWatchInit
  #timer: NodeJS.Timeout | undefined
  #plan: number | undefined
  #idleMs = 0
  #uses = 0

  constructor(init: IdleWatchInit) {
    this.#init = init
  }

  /** Watches this host instead of the previous one. Call it after each switch. */
  follow(host: HostProcess | undefined): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#uses++
    if (host === undefined || this.#init.idleMs === 0) return
    const { plan, object, past, future, rollback } = host.plan
    // During a trial, the host stays ready for a rollback.
    if (object.program === undefined || past.length + future.length > 0 || rollback !== undefined) return
    if (plan !== this.#plan) this.#idleMs = this.#init.idleMs
    this.#plan = plan
    this.#timer = setTimeout(() => void this.#look(host), Math.min(this.#idleMs, idleMsMax)).unref()
  }

  /** Starts the idle time again. */
  used(): void {
    this.#uses++
    this.#timer?.refresh()
  }

  /** Doubles the idle time for the next host of this plan, so that a regular caller does not wait for a new host each time. */
  backOff(): void {
    this.#idleMs *= 2
  }

  async #look(host: HostProcess): Promise<void> {
    const { config, isFree, onIdle } = this.#init
    const uses = this.#uses
    // A new host would get the current values, and would restart the program although that change must still wait.
    const mayExit = (): boolean => isFree(host) && !host.hasRequests && isDeepStrictEqual(host.config, config())
    const isDone = mayExit() && (await host.stats())?.hasWork === false
    const states = isDone ? await host.keepStates('all') : undefined
    if (uses !== this.#uses || !host.alive) return
    if (states !== undefined && mayExit()) onIdle(states)
    else this.used()
  }
}
