import { lockDown } from '@instar/simulator-runtime/confinement'

/** A method of Node's permission model that is missing in Node's types. */
interface DroppablePermissions {
  readonly drop: (scope: 'worker') => void
}

/** Whether a release of Node can remove permissions from a running process. Node 24.20 and 26.3 introduced this. */
export function canLockHosts(release: string): boolean {
  const [major = 0, minor = 0] = release.split('.').map(Number)
  return major === 24 ? minor >= 20 : major > 26 || (major === 26 && minor >= 3)
}

/**
 * Adds restrictions that Node's permission model lacks; see {@link lockDown}. Also forbids new threads, which could bypass these
 * restrictions. The watchdog thread must therefore be started first.
 */
export function lockHost(network: 'open' | 'refused'): void {
  const permission = process.permission as unknown as DroppablePermissions
  permission.drop('worker')
  lockDown({ network })
}
