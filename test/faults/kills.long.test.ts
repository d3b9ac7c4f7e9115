// Kills the processes of a peer at every step of every kind of upgrade and rollback.

import { describeCrashes, describeWalk, walks } from './crash-matrix.js'
import { describeKills, killsAt } from './kills.js'
import { rollbackModes, windows } from './windows.js'

const randomKills = Number(process.env['INSTAR_KILLS'] ?? '6')
for (const [name, window] of Object.entries({ ...windows, ...rollbackModes }))
  describeKills(name, window, killsAt(window.moments), randomKills)

for (const side of ['before', 'after'] as const)
  describeWalk(side, ['joined', 'fetchBundle', 'switchHost', 'announce'], walks[side])

describeCrashes(
  ['preparing', 'draining', 'transforming', 'activating', 'trial'],
  ['the new host dies', 'both hosts die', 'the hosts and the peer die']
)
