// A sync of the peer's own database or of its audit log fails. The random cases of the other long tests rarely hit these.

import { describeSyscallFaults } from './system-calls.js'
import { classWindows } from './windows.js'

const window = 'the introduction of a twin'
describeSyscallFaults(window, classWindows[window]!, rows =>
  ['/store/', '/audit/'].map(folder => rows.find(({ call, path }) => call.endsWith('sync') && path?.includes(folder))!)
)
