import { readFileSync } from 'node:fs'

/** Returns how many files this process may have open, or `Infinity` if that is unknown. */
export function fileDescriptorsMax(): number {
  // Node's permission model refuses the read, and a check would report it as an attempt of the author's code.
  if ('permission' in process) return Infinity
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    // Only Linux has this file.
    return Infinity
  }
}
