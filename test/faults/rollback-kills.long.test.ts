// Kills the processes of a peer at every step of each rollback that starts a new host.

import { describeAllKills } from './kills.js'
import { rollbackWindows } from './windows.js'

for (const [name, window] of Object.entries(rollbackWindows)) describeAllKills(name, window)
