import { readFileSync } from 'node:fs'

/** The file in which Linux describes the memory of the current process. */
export const procStatusPath = '/proc/self/status'

/**
 * Returns the memory use of this process in bytes. On Linux, memory-mapped files are excluded, because the kernel can reclaim them at any
 * time. LevelDB maps every table that it reads, so counting them would let a large state exceed the host's memory limit.
 */
export function measureOwnMemoryBytes(): number {
  try {
    const report = readFileSync(procStatusPath, 'latin1')
    const [anonymous, shared] = [/^RssAnon:\s+(\d+) kB/m, /^RssShmem:\s+(\d+) kB/m].map(each => each.exec(report)?.[1])
    if (anonymous !== undefined) return (Number(anonymous) + Number(shared ?? 0)) * 1024
  } catch {
    // The system is not Linux, or its kernel does not list these values.
  }
  return process.memoryUsage.rss()
}
