// A program needs a host process only for the routes and translators in its module:
//
// - Translators run in a host for as long as the plan has any.
// - If a program has routes but no translators, a host reads the routes once, and ends.
// - A call that is not HTTP, such as `instar call`, starts a host. That host ends with the next switch.

import { defaultModuleBundleId, type HostPlan, type StateMeta } from '@instar/formats'
import type { ModuleHost, ServedHostPlan, SwitchOptions } from '@instar/driver'
import type { FacadeDescription } from '@instar/simulator-runtime/peer'
import { withProgramPort, type RunningProgram } from './processes/program-runner.js'
import { hasTranslators } from './switch/state-record.js'

/** Loads the routes of a program, and runs its translators. The methods throw the errors of the host process. */
export class ProgramModule {
  readonly #host: ModuleHost
  /** Caches the routes that a host process has read, by bundle. */
  readonly #routes = new Map<string, FacadeDescription['methods']>()

  constructor(host: ModuleHost) {
    this.#host = host
  }

  /** Tests a plan's code modules by loading them in an isolated host process. */
  async rehearse(plan: HostPlan, signal: AbortSignal): Promise<void> {
    if (hasTranslators(plan)) await this.#host.visit(plan, signal, () => undefined)
    else await this.loadRoutes(plan, signal)
  }

  /**
   * Loads and caches a program's routes. Does nothing if the plan has translators. Call it before `serve`, at a time when no callers are
   * waiting.
   */
  async loadRoutes(plan: HostPlan, signal: AbortSignal): Promise<void> {
    const { bundle } = plan.object
    if (hasTranslators(plan) || bundle === defaultModuleBundleId || this.#routes.has(bundle)) return
    this.#routes.set(bundle, await this.#host.visit(plan, signal, ({ facades }) => facades[0]?.methods ?? []))
  }

  /**
   * Starts the plan's translators, if it has any. Returns the served routes and the state record. The record is returned because the
   * translators' host process may have changed it.
   */
  async serve(
    plan: HostPlan,
    program: RunningProgram,
    meta: StateMeta,
    options?: SwitchOptions
  ): Promise<Pick<ServedHostPlan, 'meta' | 'facades'>> {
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

  /** Starts a host process that forwards its calls to the running program. */
  async startHost(
    plan: HostPlan,
    program: RunningProgram,
    options?: SwitchOptions
  ): Promise<ServedHostPlan | undefined> {
    const switched = await this.#host.switchTo(withProgramPort(plan, program), options)
    if (!switched.ok) throw switched.error
    return this.#host.lastServed()
  }
}
