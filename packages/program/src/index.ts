import type { DriverPlugin } from '@instar/driver'

/**
 * Returns the driver that runs programs, images and compose files. Pass it to `createPeer` in `drivers`. A peer that runs only a class
 * does not load its code.
 */
export function programDriver(): DriverPlugin {
  return { kind: 'program', load: async () => (await import('./plugin/driver-module.js')).driverModule }
}
