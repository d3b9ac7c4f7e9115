import type { SimulationModel } from '../descriptor/fields.js'

/**
 * Whether a simulation object of this model can be added to a host's chain of simulation objects, at the end farthest from the object (R7,
 * §7).
 *
 * - A `direct` simulation object can always be added. Any other model needs a delegate (its inner neighbour) that reports every change.
 * - The object, shadowed simulation objects and twins report their changes. The models `direct` and `interceptor` do not.
 * - A twin must also report its own changes to its delegate, so that delegate must be the object or another twin.
 *
 * @param inner the models between the new simulation object and the object, nearest to the object first
 * @param across the models on the other side of the object, nearest first
 */
export function canExtendChain(
  model: SimulationModel,
  inner: readonly SimulationModel[],
  across: readonly SimulationModel[]
): boolean {
  switch (model) {
    case 'direct':
      return true
    case 'shadowed':
      return inner.every(each => each === 'shadowed' || each === 'twin') && !across.includes('interceptor')
    case 'twin':
      return inner.every(each => each === 'twin') && !across.includes('interceptor')
    case 'interceptor':
      // An interceptor receives all calls meant for the object, so it must be next to the object in the chain. All simulation objects on
      // the object's other side must be `direct`, because any other model would miss calls.
      return inner.length === 0 && across.every(each => each === 'direct')
  }
}
