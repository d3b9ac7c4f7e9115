import type { HostPlan } from '@instar/core'
import type { CallGate, HostChannel } from './call-gate.js'
import type { FaultReporter } from './fault-reporter.js'
import { didCrashHost, judge, mayHaveStrangersInput, type HostEnding } from './host-ending.js'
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
    const judged = judge(
      this.#withoutInnocentCall(exit, channel),
      plan,
      facades,
      this.#gate.underWay(channel),
      calledBy
    )
    const ending = this.#withDoubtAboutStall(judged, exit)
    // Ignore the exit of a host that was not serving calls. The peer stopped that host, so the service's code is not at fault.
    if (wasServing) {
      this.#faults.hostEnded(ending)
      this.#banCause(ending, host)
    }
    this.#gate.ended(channel, call => this.#mustFail(call, ending, exit), ending.cause)
    this.#endings.set(host, ending)
    return ending
  }

  /** Whether an unanswered call fails, instead of being sent to the next host. */
  #mustFail(call: Parameters<typeof didCrashHost>[1], ending: HostEnding, { watch }: ProcessExit): boolean {
    const { calledBy } = this.#gate
    const isTrusted = this.#isVouched(call.caller)
    // If the work of several callers filled a stall, a trusted peer's queued call may just have run at the wrong moment.
    if (isTrusted && watch?.type === 'stalled' && watch.isMixed === true && mayHaveStrangersInput(calledBy))
      return false
    return didCrashHost(ending, call, isTrusted, calledBy)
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

  /**
   * The watchdog may find a harmless probe or trusted call running, although a stranger's calls have used up the time or overloaded the
   * machine. Such a stall must not stop other peers. A probe's stall still makes this peer give up the version, because the probe may really
   * hang.
   */
  #withDoubtAboutStall(ending: HostEnding, { watch }: ProcessExit): HostEnding {
    const isInDoubt = watch?.type === 'stalled' && watch.mayBeByOthers === true
    if (!isInDoubt || !mayHaveStrangersInput(this.#gate.calledBy)) return ending
    const { by } = ending
    if (by === undefined) return { ...ending, mayBeByStrangers: true }
    const isWitness = by !== 'unknown' && by.isForwarded !== true && this.#isVouched(by.caller)
    return isWitness ? { ...ending, by: { ...by, isUncertain: true } } : ending
  }

  #banCause({ refused, blame, by, kind, cause }: HostEnding, { facades }: HostProcess): void {
    // If the failing method is known but its caller is not, ban the method for all callers without a certificate.
    const call = refused ?? (by === 'unknown' && kind !== 'crashed' ? blame?.entries.at(-1) : undefined)
    const facade = facades.find(each => each.revision === call?.revision)
    if (call === undefined || facade === undefined) return
    this.bans.add({ ...call, className: facade.className }, cause, facade.role === 'future')
  }
}
