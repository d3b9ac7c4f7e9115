import type { DriverPlugin } from '@instar/driver'

/**
 * Returns the driver that runs programs, images and compose files. Pass it to `createPeer` in `drivers`. Its code is loaded only if the
 * peer allows programs, or holds a program's files.
 */
export function programDriver(): DriverPlugin {
  return { kind: 'program', load: async () => (await import('./plugin/driver-module.js')).driverModule }
}
