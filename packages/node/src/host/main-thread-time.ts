import { readFileSync } from 'node:fs'
import { statFields } from './proc-stat.js'

/** Linux reports processor time in ticks of this length. */
const tickMs = 10

/**
 * Returns the processor time that the main thread of this process has used, in milliseconds. Any thread can call this function. Without
 * access to `/proc`, the result includes all threads.
 */
export function mainThreadCpuMs(): number {
  try {
    const fields = statFields(readFileSync(`/proc/self/task/${process.pid}/stat`, 'latin1'))
    const [userTicks, systemTicks] = [Number(fields[11]), Number(fields[12])]
    return (userTicks + systemTicks) * tickMs
  } catch {
    // The system is not Linux, or this host is confined.
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  }
}
