import { spawnSync } from 'node:child_process'
import { readProc } from './process-table.js'

export interface PrivilegeRestriction {
  /** The `setpriv` arguments to prepend to a command line. `setpriv` execs the command, so the process id stays the same. */
  readonly prefix: readonly string[]
  /** Whether the kernel stops a command from gaining privileges, for example through `sudo`. */
  readonly noNewPrivileges: boolean
}

/**
 * Detects whether commands can be started with Linux's `no_new_privs` flag. Node cannot set the flag, but `setpriv` from util-linux can.
 * `setpriv` also makes the kernel send SIGTERM to the command when the peer dies. A sandbox does both by itself.
 */
export function detectPrivilegeRestriction(hasSandbox: boolean): PrivilegeRestriction {
  if (hasSandbox) return { prefix: [], noNewPrivileges: true }
  const options = ['--no-new-privs', '--pdeathsig', 'TERM', '--']
  const setpriv = ['/usr/bin/setpriv', '/bin/setpriv'].find(
    path => spawnSync(path, [...options, path, '--version'], { stdio: 'ignore', env: {} }).status === 0
  )
  if (setpriv !== undefined) return { prefix: [setpriv, ...options], noNewPrivileges: true }
  return { prefix: [], noNewPrivileges: /^NoNewPrivs:\s+1$/m.test(readProc('self/status')) }
}
