import { Layer } from '../state/layer.js'
import type { Serving } from './requests.js'
import { revisionOf, type SimulationFailure } from './simulation-failure.js'

/**
 * Takes simulation objects out of service after they failed in a query. Queue this work with the commands, because it needs a write and
 * queries cannot write.
 */
export async function withdrawFailed(
  { store, simulations }: Serving,
  failures: readonly SimulationFailure[]
): Promise<void> {
  const news = failures.filter(each => !simulations.chain.withdrawn.has(revisionOf(each.facade)))
  const fatal = news.filter(each => simulations.endsTrial(each))
  const rest = news.filter(each => !fatal.includes(each))
  simulations.report(fatal)
  if (rest.length === 0) return
  const layer = new Layer()
  simulations.adopt(simulations.without(rest), layer)
  // Ignore a failed write: the host then stops writing its state anyway. After a restart, it uses the simulation object again.
  if (await store.tryCommit(layer)) simulations.report(rest)
}
