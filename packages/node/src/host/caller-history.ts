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

/** Remembers which kinds of calls have reached the peer's host processes. `Host` identifies one such process. */
export class CallerHistory<Host extends object> {
  readonly #isVouched: (caller: string) => boolean
  #calledBy: CalledBy = 'nobody'
  /** For each host, the only call that it has received so far, or `several`. */
  readonly #calls = new WeakMap<Host, HostCallHeader | 'several'>()

  constructor(isVouched: (caller: string) => boolean = () => false) {
    this.#isVouched = isVouched
  }

  /** Calls to earlier hosts count, because their input can outlive a process in a file. */
  get calledBy(): CalledBy {
    return this.#calledBy
  }

  /** Records a call that is sent to `host`. Do not record probes. */
  add(call: HostCallHeader, host: Host): void {
    const earlier = this.#calls.get(host)
    if (earlier !== 'several') this.#calls.set(host, earlier === undefined ? call : 'several')
    if (this.#calledBy === 'stranger') return
    if (!this.#isVouched(originalCaller(call.caller))) this.#calledBy = 'stranger'
    else if ((call.hops ?? 0) > 0 || isTimerCaller(call.caller)) this.#calledBy = 'forwarder'
    else if (this.#calledBy === 'nobody') this.#calledBy = 'trusted'
  }

  /** Whether `host` has received any call other than this one. A trusted caller can use up time or memory too. */
  hasSharedHost(call: HostCallHeader, host: Host): boolean {
    return (this.#calls.get(host) ?? call) !== call
  }
}
