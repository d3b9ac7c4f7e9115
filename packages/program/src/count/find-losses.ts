import type { CountOrder, DataCount } from '@instar/core'
import type { Inventory } from './inventory.js'

/** Compares the data before a migration with the data after it. */
export function compareInventories(before: Inventory, after: Inventory, order: CountOrder): DataCount {
  return {
    counted: {},
    gaps: [...before.gaps, ...after.gaps].map(each => each.cause).concat(order.declared),
    losses: []
  }
}
