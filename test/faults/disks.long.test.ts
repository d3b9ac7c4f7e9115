// Fills the disk, and cuts its power, in every phase of every kind of upgrade.

import { describeFullDisk } from './full-disk.js'
import { upgradePhases } from './moments.js'
import { describePowerCuts, randomMoments } from './power-cut.js'

const modules = ['ledger/v2', 'ledger/v2-entries', 'ledger/v2-twin']
const inRollback = ['trial', 'rollingBack', 'rolledBack']

for (const module of modules) describeFullDisk(module, upgradePhases)
describeFullDisk('ledger/v2-twin', inRollback, true)

for (const durability of ['disk', 'os'] as const) {
  for (const module of modules) describePowerCuts(durability, module, [...upgradePhases, ...randomMoments])
  describePowerCuts(durability, 'ledger/v2-twin', [...inRollback, ...randomMoments.slice(0, 3)], true)
}
