import { isTimerCaller, originalCaller } from '@instar/core'
import type { HostCallHeader } from './host-port.js'

/**
 * The least trusted kind of caller that has called the object since the peer started. Probes do not count.
 * `forwarder` is a trusted caller that may pass on a stranger's input: its call is a timer, or was made while handling another call.
 */
export type CalledBy = 'nobody' | 'trusted' | 'forwarder' | 'stranger'

/** Whether input from an untrusted caller may have reached the host, directly or through a trusted peer. */
export function mayHaveStrangersInput(calledBy: CalledBy): boolean {
  return calledBy === 'stranger' || calledBy === 'forwarder'
}

/** Remembers whether the input of untrusted callers may have reached the peer's host processes. `Host` identifies one such process. */
export class CallerHistory<Host extends object> {
  readonly #isVouched: (caller: string) => boolean
  #calledBy: CalledBy = 'nobody'
  /** For each host, the calls that may carry a stranger's input: the only one so far, or `several`. */
  readonly #foreignCalls = new WeakMap<Host, HostCallHeader | 'several'>()

  constructor(isVouched: (caller: string) => boolean = () => false) {
    this.#isVouched = isVouched
  }

  /** Calls to earlier hosts count, because their input can outlive a process in a file. */
  get calledBy(): CalledBy {
    return this.#calledBy
  }

  /** Records a call that is sent to `host`. Do not record probes. */
  add(call: HostCallHeader, host: Host): void {
    const foreign = this.#foreignCalls.get(host)
    // Nothing can change any more, so skip the cost of looking up the caller.
    if (foreign === 'several' && this.#calledBy === 'stranger') return
    const isTrusted = this.#isVouched(originalCaller(call.caller))
    if (isTrusted && (call.hops ?? 0) === 0 && !isTimerCaller(call.caller)) {
      if (this.#calledBy === 'nobody') this.#calledBy = 'trusted'
      return
    }
    if (this.#calledBy !== 'stranger') this.#calledBy = isTrusted ? 'forwarder' : 'stranger'
    this.#foreignCalls.set(host, foreign === undefined ? call : 'several')
  }

  /** Whether `host` has received a call, other than this one, that may carry a stranger's input. */
  hasSharedHost(call: HostCallHeader, host: Host): boolean {
    return (this.#foreignCalls.get(host) ?? call) !== call
  }
}
