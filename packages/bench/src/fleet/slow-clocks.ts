// A peer needs about 1 % of a core to stay connected, and its timeouts assume that it gets much more when it has work. With many peers on a
// few cores, the benchmark would measure only the machine's overload. So a large fleet runs with all clocks slowed down, as if the machine
// had more cores. The method is time dilation (Gupta et al., "To Infinity and Beyond: Time-Warped Network Emulation", NSDI 2006).

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism } from 'node:os'
import type { FleetBenchmarkInit, FleetSample } from './fleet.js'

/** A message from the process that runs the fleet. */
export type FleetProcessMessage =
  | { readonly progress: string }
  | { readonly sample: FleetSample }
  | { readonly failure: string }

/**
 * Up to `realMax` peers per core, a fleet runs in real time. With more peers, the clocks are slowed down until the load equals that of
 * `slowed` peers per core.
 */
const peersPerCore = { realMax: 20, slowed: 10 }

/** Returns by what factor the clocks of a fleet must be slowed down. 1 stands for real time. */
export function computeClockSlowdown(count: number, cores = availableParallelism()): number {
  return count <= peersPerCore.realMax * cores ? 1 : Math.ceil(count / (peersPerCore.slowed * cores))
}

/**
 * Like `measureFleet`, but runs in a process whose clock `faketime` slows down. The peers inherit the slowed clock, but their host
 * processes keep the real one. In the returned sample, durations are in slowed time, and processor times are in real time.
 *
 * @throws Error if `faketime` is missing, or if the fleet fails
 */
export async function measureFleetWithSlowClocks({
  signal,
  progress,
  ...fleet
}: FleetBenchmarkInit): Promise<FleetSample> {
  const child = fork(new URL('./slowed/main.js', import.meta.url), [JSON.stringify(fleet)], {
    execPath: 'faketime',
    execArgv: ['-m', '-f', `+0 x${1 / computeClockSlowdown(fleet.count)}`, process.execPath],
    env: { ...process.env, NO_FAKE_STAT: '1' },
    serialization: 'advanced'
  })
  let last: FleetProcessMessage | undefined
  child.on('message', (message: FleetProcessMessage) => {
    last = message
    if ('progress' in message) progress(message.progress)
  })
  // `faketime` does not forward signals to its child, so stop the fleet with an IPC message.
  const stop = (): void => void child.send('stop', () => undefined)
  signal.addEventListener('abort', stop)
  try {
    await once(child, 'close')
  } catch (cause) {
    throw new Error(`${fleet.count} peers need slowed clocks on this machine: install faketime.`, { cause })
  } finally {
    signal.removeEventListener('abort', stop)
  }
  if (last !== undefined && 'sample' in last) return last.sample
  throw new Error(last !== undefined && 'failure' in last ? last.failure : 'the process of the fleet has ended')
}
