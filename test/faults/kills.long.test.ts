// Kills the processes of a peer at every step of an upgrade with a transform.

import { describeAllKills } from './kills.js'
import { classWindows } from './windows.js'

for (const [name, window] of Object.entries(classWindows)) if (!name.includes('twin')) describeAllKills(name, window)
