// Kills a peer, its programs or both at every step of an upgrade and of a rollback whose releases overlap.

import { describeAllKills } from './kills.js'
import { overlapWindows } from './windows.js'

for (const [name, window] of Object.entries(overlapWindows)) describeAllKills(name, window)
