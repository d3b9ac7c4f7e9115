// Makes single system calls fail in every part of a program's upgrade and rollback.

import { describeSyscallFaults } from './system-calls.js'
import { programWindows } from './windows.js'

for (const [name, window] of Object.entries(programWindows)) describeSyscallFaults(name, window)
