// One case of each fault of a machine: kills, disks and clocks. The long tests in this folder try all cases.

import { describe, it } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { jumpDuring, useFakedClock } from './clock-jumps.js'
import { describeCrashes, describeWalk, walks } from './crash-matrix.js'
import { describeFullDisk } from './full-disk.js'
import { describeKills } from './kills.js'
import { describePowerCuts } from './power-cut.js'
import { describeFailingCalls } from './system-calls.js'
import { windows } from './windows.js'

const window = 'an upgrade with a transform in the pause'
describeKills(window, windows[window]!, [{ moment: 'running@2', side: 'before', victim: 'kill-all' }])
describeWalk(
  'after',
  ['switchHost'],
  walks.after.filter((_, i) => i % 2 === 0)
)
describeCrashes(['preparing', 'transforming', 'trial'], ['the hosts and the peer die'])
describeFullDisk('ledger/v2', ['preparing'])
describePowerCuts('disk', 'ledger/v2', ['activating'])
describeFailingCalls(window, windows[window]!, rows =>
  rows.filter(({ call, path = '' }) => call.endsWith('sync') && path.endsWith('/journal')).slice(0, 1)
)

describe('a clock that jumps a day', needs('faketime'), () => {
  useFakedClock()

  it('forward during a trial does not stop the upgrade, and no acknowledged call is lost', () =>
    jumpDuring('ledger/v2', ['trial'], ['forward']))
})
