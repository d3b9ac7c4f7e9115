// Fills the disk, cuts the power and makes single system calls fail, while the releases of a program overlap.

import { describeFullDisk } from './full-disk.js'
import { describePowerCuts, randomMoments } from './power-cut.js'
import { describeSyscallFaults } from './system-calls.js'
import { overlapWindows } from './windows.js'

const module = 'ledger/overlap-2'
const inUpgrade = ['preparing', 'draining', 'transforming', 'activating', 'trial']
const inRollback = ['rollingBack', 'rolledBack']

describeFullDisk(module, inUpgrade)
describeFullDisk(module, inRollback, true)

const upgradeSteps = ['before:stage-holding@2', 'before:stage-transformed', 'before:running@2', 'after:trial@2']
describePowerCuts('disk', module, [...inUpgrade, ...upgradeSteps, ...randomMoments])
describePowerCuts('disk', module, [...inRollback, 'rollingBack + 200 ms', 'before:running@1'], true)

for (const [name, window] of Object.entries(overlapWindows)) describeSyscallFaults(name, window)
