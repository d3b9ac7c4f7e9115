/**
 * Kills a host process and the helper processes that its code has started. Does nothing if none of them is left, or if the host does not
 * lead a process group (see `forkHost`).
 */
export function killProcessGroup(hostPid: number): void {
  // The system reads -0 as the caller's own group, and -1 as all processes.
  if (hostPid <= 1) return
  try {
    process.kill(-hostPid, 'SIGKILL')
  } catch {
    // There is no such group, or this is a confined host, which has no helpers.
  }
}
