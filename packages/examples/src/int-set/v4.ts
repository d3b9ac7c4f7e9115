import { defineClass, defineUpgrade } from '@instar/simulator-runtime'
import { countingColorSet } from './contracts.ts'
import { CountingColorSet } from './v3.ts'

/**
 * A patch: the contract and the state stay the same, and only the code changes. So one object can serve both
 * versions, without simulation objects.
 */
class PatchedColorSet extends CountingColorSet {
  override async countByColor() {
    const counts = await super.countByColor()
    return Object.fromEntries(Object.entries(counts).filter(([, count]) => count > 0))
  }
}

export default defineUpgrade({ from: countingColorSet, to: defineClass(countingColorSet, PatchedColorSet) })
