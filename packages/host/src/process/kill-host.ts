import { listProcesses } from './process-table.js'

/**
 * Kills a host process and the helper processes that its code has started. Does nothing if none of them is left, or if the host does not
 * lead a process group (see `forkHost`).
 */
export function killHostAndHelpers(hostPid: number): void {
  // The system reads -0 as the caller's own group, and -1 as all processes.
  if (hostPid <= 1) return
  // The host's group comes last, because the host itself may be the caller.
  for (const target of [...helpersOf(hostPid), -hostPid])
    try {
      process.kill(target, 'SIGKILL')
    } catch {
      // The process has ended, or there is no such group.
    }
}

/** Lists the other processes of the host's session. Some of them, such as those under `timeout`, have left the host's process group. */
function helpersOf(hostPid: number): number[] {
  try {
    return listProcesses().flatMap(({ pid, session }) => (session === hostPid && pid !== hostPid ? [pid] : []))
  } catch {
    // A confined host cannot read the list of processes, and has no helpers.
    return []
  }
}
