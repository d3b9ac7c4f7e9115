import type { Configs } from '../config/configs.js'
import type { CallRequest, HostRuntimeInit, HostRuntimeLimits } from '../host-types.js'
import type { Outbox } from '../outbox/outbox.js'
import type { ProgramClient } from '../program/program-client.js'
import type { Store } from '../state/store.js'
import type { Timers } from '../timers/timers.js'
import type { Deadlines } from './deadlines.js'
import type { Arguments } from './dispatch.js'
import type { Facade, FacadeMethod } from './facade.js'
import { deadlineExceeded } from './failures.js'
import { Moment } from './moment.js'
import type { ScopeInit } from './scope.js'
import type { Sessions } from './sessions.js'
import type { Simulations } from './simulations.js'

export interface Serving {
  readonly store: Store
  readonly sessions: Sessions
  readonly simulations: Simulations
  readonly outbox: Outbox
  readonly timers: Timers
}

export interface RequestsInit extends Pick<HostRuntimeInit, 'now' | 'random' | 'outgoing' | 'stateDirectory'> {
  readonly configs: Configs
  readonly program: ProgramClient
  readonly limits: HostRuntimeLimits
  readonly deadlines: Deadlines
}

export class Requests {
  readonly limits: HostRuntimeLimits
  readonly deadlines: Deadlines
  readonly #init: RequestsInit

  constructor(init: RequestsInit) {
    this.#init = init
    this.limits = init.limits
    this.deadlines = init.deadlines
  }

  /** @throws CallError DeadlineExceeded if no time is left */
  remainingMs({ remainingMs }: CallRequest): number {
    if (!(remainingMs > 0)) throw deadlineExceeded('the deadline had passed before the call arrived', 'no')
    return Math.min(remainingMs, this.limits.remainingMsMax)
  }

  scope(request: CallRequest, remainingMs: number): RequestInit['scope'] {
    const { now, random, outgoing, stateDirectory, configs, program } = this.#init
    const { deadlines } = this
    const endsAt = deadlines.monotonicMs() + remainingMs
    return {
      request,
      caller: request.caller,
      remainingMs: () => Math.max(endsAt - deadlines.monotonicMs(), 0),
      moment: new Moment(now, random),
      outgoing,
      configs,
      program,
      stateDirectory,
      deadlines,
      simulationMsMax: this.limits.simulationMsMax
    }
  }
}

/** What a query, a command and a flow all need in order to run. */
export interface RequestInit {
  readonly serving: Serving
  /** The code that served the request's version when the request arrived. The host may stop serving that version in the meantime. */
  readonly facade: Facade
  readonly method: FacadeMethod
  readonly args: Arguments
  readonly scope: Omit<ScopeInit, 'kind' | 'access'>
}
