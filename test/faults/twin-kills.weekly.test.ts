// Kills the processes of a peer at every step of a twin's introduction, upgrade and rollback.

import { describeAllKills } from './kills.js'
import { classWindows } from './windows.js'

for (const [name, window] of Object.entries(classWindows)) if (name.includes('twin')) describeAllKills(name, window)
