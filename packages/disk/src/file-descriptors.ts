import { readFileSync } from 'node:fs'

/** Returns how many files this process may have open, or `Infinity` if that is unknown. */
export function fileDescriptorsMax(): number {
  // Do not read `/proc` under Node's permission model. The read would be denied, and `instar upgrade check` would blame the denied access
  // on the author's code.
  if ('permission' in process) return Infinity
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    // Only Linux has `/proc/self/limits`, so the limit is unknown on other systems.
    return Infinity
  }
}
