// Kills a peer, its program or both at every step of an upgrade and of a rollback.

import { describeAllKills } from './kills.js'
import { programWindows } from './windows.js'

for (const [name, window] of Object.entries(programWindows)) describeAllKills(name, window)
