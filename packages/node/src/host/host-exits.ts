import type { HostPlan } from '@instar/core'
import type { CallGate, HostChannel } from './call-gate.js'
import type { FaultReporter } from './fault-reporter.js'
import { mayHaveStrangersInput } from './caller-history.js'
import { didCrashHost, judge, type HostEnding } from './host-ending.js'
import type { HostProcess } from './host-process.js'
import { moduleKey } from './host-protocol.js'
import type { ProcessExit } from './process-exit.js'
import { MethodBans } from './method-bans.js'
import type { HostManagerInit } from './host-manager-init.js'

/** Handles the exits of host processes: which code or call was at fault, and what follows for calls and callers. */
export class HostExits {
  readonly bans: MethodBans
  readonly #gate: CallGate
  readonly #faults: FaultReporter
  readonly #isVouched: (caller: string) => boolean
  readonly #endings = new WeakMap<HostProcess, HostEnding>()
  #servingCode = ''

  constructor(gate: CallGate, faults: FaultReporter, { now, isVouched = () => false }: HostManagerInit) {
    this.bans = new MethodBans({ now, isVouched })
    this.#isVouched = isVouched
    this.#gate = gate
    this.#faults = faults
  }

  /** Lifts the bans if the new host runs different code, because the methods were banned for bugs in the old code. */
  serving({ object, past, future }: HostPlan): void {
    const code = [object, ...past, ...future].map(moduleKey).join(' ')
    if (code !== this.#servingCode) this.bans.clear()
    this.#servingCode = code
  }

  endingOf(host: HostProcess): HostEnding | undefined {
    return this.#endings.get(host)
  }

  /**
   * Determines why a host process exited, and fails or resends its unanswered calls. If a call crashed the host, bans its caller from that
   * method.
   */
  handle(host: HostProcess, exit: ProcessExit, wasServing: boolean): HostEnding {
    const { plan, facades, channel } = host
    const { calledBy } = this.#gate
    const ending = judge(
      this.#withoutInnocentCall(exit, channel),
      plan,
      facades,
      this.#gate.underWay(channel),
      calledBy
    )
    // Ignore the exit of a host that was not serving calls. The peer stopped that host, so the service's code is not at fault.
    if (wasServing) {
      this.#faults.hostEnded(ending)
      this.#banCause(ending, host)
    }
    this.#gate.ended(channel, call => didCrashHost(ending, call, this.#isVouched(call.caller), calledBy), ending.cause)
    this.#endings.set(host, ending)
    return ending
  }

  /**
   * A timer keeps the context of the call that started it, even after that call's answer. Such a call is innocent if it was a probe, or if
   * its caller is trusted and the timer may have worked on a stranger's input. The failure then counts as one outside any call.
   */
  #withoutInnocentCall(exit: ProcessExit, channel: HostChannel): ProcessExit {
    const { watch } = exit
    const call = watch?.call
    if (watch === undefined || call?.isAnswered !== true || call.hops > 0) return exit
    const isInnocent =
      this.#gate.isLikeProbe(channel, call) ||
      (mayHaveStrangersInput(this.#gate.calledBy) && this.#isVouched(call.caller))
    return isInnocent ? { ...exit, watch: { ...watch, call: null } } : exit
  }

  #banCause({ refused, blame, by, kind, cause }: HostEnding, { facades }: HostProcess): void {
    // If the failing method is known but its caller is not, ban the method for all callers without a certificate.
    const call = refused ?? (by === 'unknown' && kind !== 'crashed' ? blame?.entries.at(-1) : undefined)
    const facade = facades.find(each => each.revision === call?.revision)
    if (call === undefined || facade === undefined) return
    this.bans.add({ ...call, className: facade.className }, cause, facade.role === 'future')
  }
}
