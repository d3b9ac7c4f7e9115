// A kill in the upgrade of a class, a kill in the rollback of a program, and one power cut.
// The long tests in this folder try all cases.

import { describeKills } from './kills.js'
import { describePowerCuts } from './power-cut.js'
import { classWindows, programWindows } from './windows.js'

const upgrade = 'an upgrade with a transform in the pause'
describeKills(upgrade, classWindows[upgrade]!, [{ moment: 'running@2', side: 'before', victim: 'kill-all' }])

const rollback = 'rolling back a program to its snapshots'
describeKills(rollback, programWindows[rollback]!, [{ moment: 'running@1', side: 'before', victim: 'kill' }])

describePowerCuts('disk', 'ledger/v2', ['activating'])
