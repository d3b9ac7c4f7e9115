import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'

let shellLimit: number | undefined

/** Returns how many files this process may have open, or `Infinity` if that is unknown. */
export function fileDescriptorsMax(): number {
  const hasProc = process.platform === 'linux'
  // Do not look up the limit under Node's permission model. The access would be denied, and `instar upgrade check` would blame the denied
  // access on the author's code.
  if ('permission' in process) return Infinity
  try {
    if (!hasProc) return (shellLimit ??= readLimitOfChildShell())
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    // /proc is not mounted, or the shell cannot be started.
    return Infinity
  }
}

/** Asks a shell, which inherits the limit of this process. The shell prints a number or `unlimited`. */
function readLimitOfChildShell(): number {
  return Number(execFileSync('/bin/sh', ['-c', 'ulimit -n'], { env: {}, encoding: 'utf8' })) || Infinity
}
