import type { HostPlan } from '@instar/core'
import type { CallGate } from './call-gate.js'
import type { FaultReporter } from './fault-reporter.js'
import { didCrashHost, judge, type HostEnding } from './host-ending.js'
import type { HostProcess } from './host-process.js'
import { moduleKey } from '../protocol/host-protocol.js'
import type { ProcessExit } from '../protocol/process-exit.js'
import { MethodBans } from './method-bans.js'
import type { HostManagerInit } from './host-manager-init.js'

/** Handles the exits of host processes: which code or call was at fault, and what follows for calls and callers. */
export class HostExits {
  readonly bans: MethodBans
  readonly #gate: CallGate
  readonly #faults: FaultReporter
  readonly #endings = new WeakMap<HostProcess, HostEnding>()
  #servingCode = ''

  constructor(gate: CallGate, faults: FaultReporter, { now, isCommitted = () => true }: HostManagerInit) {
    this.bans = new MethodBans({ now, isCommitted })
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
   * Determines why a host process exited, and fails or resends its unanswered calls. If a call crashed the host, its caller may be
   * banned from that method.
   */
  handle(host: HostProcess, exit: ProcessExit, wasServing: boolean): HostEnding {
    const { plan, facades, channel } = host
    const ending = judge(exit, plan, facades, this.#gate.underWay(channel))
    // Ignore the exit of a host that was not serving calls. The peer stopped that host, so the service's code is not at fault.
    if (wasServing) {
      this.#faults.hostEnded(ending)
      if (ending.culprit !== undefined) this.bans.add(ending.culprit, ending.cause)
    }
    this.#gate.ended(channel, call => didCrashHost(ending, call), ending.cause)
    this.#endings.set(host, ending)
    return ending
  }
}
