// A program needs a host only for the code in its module:
//
// - Translators run in a host for as long as the plan has any.
// - If a program has routes but no translators, a host reads the routes once, and ends.
// - A call that is not HTTP, such as `instar call`, starts a host. That host ends with the next switch.

import { routelessBundleId, type HostPlan, type StateMeta } from '@instar/core'
import type { Driver, Served, SwitchOptions } from '@instar/driver'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import { withPort, type RunningProgram } from './processes/program-runner.js'
import type { Visit } from './rehearsal/replay-target.js'
import { hasTranslators } from './switch/state-record.js'

/** Runs the code in a program's module. The driver of classes can do that. It reports the exits of its host itself. */
export interface ModuleHost extends Driver {
  /** Holds new calls, lets the running ones end, and waits until no process is left. */
  close(): Promise<void>
  /** Makes calls wait if no process serves them. */
  hold(): void
  readonly visit: Visit
}

/** The routes and translators of a program. Methods throw the errors of the host. */
export class ProgramModule {
  readonly #host: ModuleHost
  /** The routes of each bundle that a host has read. */
  readonly #routes = new Map<string, FacadeDescription['methods']>()

  constructor(host: ModuleHost) {
    this.#host = host
  }

  /** Loads the modules of a plan in isolation. */
  async rehearse(plan: HostPlan, signal: AbortSignal): Promise<void> {
    if (hasTranslators(plan)) await this.#host.visit(plan, signal, () => undefined)
    else await this.loadRoutes(plan, signal)
  }

  /** Reads the routes of a program without translators. Call it before `serve`, while no callers wait. */
  async loadRoutes(plan: HostPlan, signal: AbortSignal): Promise<void> {
    const { bundle } = plan.object
    if (hasTranslators(plan) || bundle === routelessBundleId || this.#routes.has(bundle)) return
    this.#routes.set(bundle, await this.#host.visit(plan, signal, ({ facades }) => facades[0]?.methods ?? []))
  }

  /** Starts the translators of a plan, if it has any. Returns the served routes, and the newest record, which their host may have changed. */
  async serve(
    plan: HostPlan,
    program: RunningProgram,
    meta: StateMeta,
    options?: SwitchOptions
  ): Promise<Pick<Served, 'meta' | 'facades'>> {
    const hosted = hasTranslators(plan) ? await this.startHost(plan, program, options) : undefined
    const { bundle, revision } = plan.object
    const methods = this.#routes.get(bundle) ?? []
    return (
      hosted ?? {
        meta,
        facades: [{ revision, role: 'object', className: plan.className, implementation: '', methods }]
      }
    )
  }

  /** Starts a host whose calls go to the running program. */
  async startHost(plan: HostPlan, program: RunningProgram, options?: SwitchOptions): Promise<Served | undefined> {
    const switched = await this.#host.switchTo(withPort(plan, program), options)
    if (!switched.ok) throw switched.error
    return this.#host.lastServed()
  }
}
