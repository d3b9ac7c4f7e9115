import { readFileSync } from 'node:fs'

/** Returns how many files this process may have open, or `Infinity` if that is unknown. */
export function fileDescriptorsMax(): number {
  // Skip the read under Node's permission model. The read would be denied, and an upgrade check would blame the denied access on the author's code.
  if ('permission' in process) return Infinity
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    // Only Linux has this file.
    return Infinity
  }
}
