// Makes single system calls fail in every part of every kind of upgrade.

import { describeSyscallFaults } from './system-calls.js'
import { classWindows } from './windows.js'

for (const [name, window] of Object.entries(classWindows)) describeSyscallFaults(name, window)
