import { checkUpgrade, type CheckReport, type CheckUpgradeInit } from '../src/index.js'

/** Runs `checkUpgrade` with the seed 1, unless `init` has another. */
export function checkWithFixedSeed(init: CheckUpgradeInit): Promise<CheckReport> {
  return checkUpgrade({ seed: 1, ...init })
}
