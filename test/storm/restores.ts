// The two ways in which an operator returns to older data: restoring an old state, and restoring a backup.
import { carryOverOperatorRestrictions, findRestoreBlocker } from '@instar/core'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { dataAfterRestore } from './data.js'
import type { OperatorChoices } from './world.js'
import { stateOf, type SimulatedMachine } from './world.js'

/** Runs `instar peer restore` with an old state, and releases the hold that follows. Returns the reason if the restore is not possible. */
export function restoreOldState(
  peer: SimulatedPeer,
  machine: SimulatedMachine,
  operator: OperatorChoices,
  back: number
): string | undefined {
  // The simulated disk has the contents of only the newest state of each version.
  const states = [...new Map(peer.disk.old.map(each => [each.version, each])).values()]
  const old = states.filter(each => each.version < machine.data!.version).at(-1 - back)
  const obstacle = old === undefined ? 'skipped' : findRestoreBlocker(stateOf(peer), old)
  if (old === undefined || obstacle !== undefined) return obstacle
  peer.kill()
  peer.restore(old, false)
  peer.disk.futures.clear()
  machine.data = dataAfterRestore(machine.data!, old.version)
  peer.boot()
  if (!operator.holdsAll) peer.input({ fact: 'policy', set: {}, unset: ['hold'] })
  return undefined
}

/**
 * Backs up the journal and the state, and returns a function that restores the backup. The restore keeps the current signed documents and
 * the operator's local stops, such as holds.
 */
export function backUp(peer: SimulatedPeer, machine: SimulatedMachine, operator: OperatorChoices): () => void {
  const { journal, meta, walkedTo, futures, twins, old, records } = peer.disk
  const copy = structuredClone({ journal, meta, walkedTo, futures, twins, old, records })
  const [{ data }, before] = [machine, structuredClone(operator)]
  return () => {
    peer.kill()
    const stops = carryOverOperatorRestrictions(
      { journal: peer.disk.journal, policy: {} },
      { journal: copy.journal, policy: {} }
    )
    Object.assign(peer.disk, structuredClone({ ...copy, journal: [...copy.journal, ...stops] }))
    machine.data = data
    Object.assign(operator, {
      held: new Set([...before.held, ...operator.held]),
      holdsAll: before.holdsAll || operator.holdsAll,
      highest: Math.min(before.highest, operator.highest),
      asks: before.asks || operator.asks,
      approved: new Set(before.approved)
    })
    peer.boot()
  }
}
