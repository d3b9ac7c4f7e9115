import { readFileSync } from 'node:fs'

/** Returns how many files this process may have open, or `Infinity` if that is unknown. */
export function fileDescriptorsMax(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    // Only Linux has this file.
    return Infinity
  }
}
