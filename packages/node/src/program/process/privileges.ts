import { spawnSync } from 'node:child_process'
import { readProc } from './process-table.js'

export interface Privileges {
  /** The words to put before a command. `setpriv` replaces itself with the command, so the process id stays the same. */
  readonly prefix: readonly string[]
  /** Whether the kernel stops a command from gaining privileges, for example through `sudo`. */
  readonly noNewPrivileges: boolean
}

/**
 * Finds out how this machine can start a command without new privileges. Node cannot set this flag, but `setpriv` of util-linux can. It also
 * lets the kernel send SIGTERM to the command when the peer dies.
 */
export function findPrivileges(): Privileges {
  const options = ['--no-new-privs', '--pdeathsig', 'TERM', '--']
  const setpriv = ['/usr/bin/setpriv', '/bin/setpriv'].find(
    path => spawnSync(path, [...options, path, '--version'], { stdio: 'ignore', env: {} }).status === 0
  )
  if (setpriv !== undefined) return { prefix: [setpriv, ...options], noNewPrivileges: true }
  return { prefix: [], noNewPrivileges: /^NoNewPrivs:\s+1$/m.test(readProc('self/status')) }
}
