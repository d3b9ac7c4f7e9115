import { Layer } from '../state/layer.js'
import type { Store } from '../state/store.js'
import type { LaneJob } from './lane.js'
import { revisionOf, type SimulationFailure } from './simulation-failure.js'
import type { Simulations } from './simulations.js'

/**
 * Stops serving the simulation objects that failed in a query. This needs a write, which queries cannot do, so the job is queued with the
 * commands.
 */
export class Withdrawal implements LaneJob {
  readonly #store: Store
  readonly #simulations: Simulations
  readonly #failures: readonly SimulationFailure[]

  constructor(store: Store, simulations: Simulations, failures: readonly SimulationFailure[]) {
    this.#store = store
    this.#simulations = simulations
    this.#failures = failures
  }

  async start(): Promise<void> {
    const { withdrawn } = this.#simulations.chain
    const news = this.#failures.filter(each => !withdrawn.has(revisionOf(each.facade)))
    const fatal = news.filter(each => this.#simulations.endsTrial(each))
    const rest = news.filter(each => !fatal.includes(each))
    this.#simulations.report(fatal)
    if (rest.length === 0) return
    const layer = new Layer()
    this.#simulations.adopt(this.#simulations.without(rest), layer)
    await new Promise<void>(resolve => {
      this.#store.commit(
        layer,
        () => {
          this.#simulations.report(rest)
          resolve()
        },
        // If this write fails, the host stops using the state. After the next start, the simulation object gets another chance.
        () => resolve()
      )
    })
  }
}
