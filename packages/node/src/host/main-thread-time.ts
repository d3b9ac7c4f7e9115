import { readFileSync } from 'node:fs'

/** Linux reports processor time in ticks of this length. */
const tickMs = 10

/**
 * Returns the processor time that the main thread of this process has used, in milliseconds. Any thread can call this function. Without
 * access to `/proc`, the result includes all threads.
 */
export function mainThreadCpuMs(): number {
  try {
    const stat = readFileSync(`/proc/self/task/${process.pid}/stat`, 'latin1')
    // The program's name in parentheses can contain spaces, so count the fields after it. These two are user time and system time.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return (Number(fields[11]) + Number(fields[12])) * tickMs
  } catch {
    // The system is not Linux, or this host is confined.
    const { user, system } = process.cpuUsage()
    return (user + system) / 1000
  }
}
