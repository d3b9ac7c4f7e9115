import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'

/**
 * Returns the processor time that a process and its children have used, in milliseconds with a resolution of 10 ms. Returns undefined on
 * systems without `/proc`. Processor time is less sensitive to machine load than elapsed time.
 */
export function readProcessTreeCpuMs(pid: number): number | undefined {
  try {
    return sumOverTree(pid, each => readStatCpuMs(each, 11))
  } catch {
    return undefined
  }
}

/** Like `readProcessTreeCpuMs`, but includes the children that have exited. Linux only. */
export function readCpuMsWithExitedChildren(pid: number): number {
  return sumOverTree(pid, each => readStatCpuMs(each, 11) + readStatCpuMs(each, 13))
}

/** Returns the bytes that all programs have sent over loopback, with the headers of TCP and IP. Linux only. */
export function readLoopbackBytes(): number {
  return Number(/^\s*lo:\s*(\d+)/m.exec(readFileSync('/proc/net/dev', 'utf8'))?.[1])
}

/** Returns the milliseconds of processor time of all child processes that have exited. Linux only. */
export function readExitedChildrenCpuMs(): number {
  return readStatCpuMs(process.pid, 13)
}

/**
 * Returns the memory use (proportional set size) of a process and its children. Each shared page is split evenly among the processes that
 * use it. Linux only.
 */
export function readProcessTreeMemoryMB(pid: number): number {
  return sumOverTree(pid, readProcessMemoryMB)
}

/** Like `readProcessTreeMemoryMB`, without the children. */
export function readProcessMemoryMB(pid: number): number {
  const kibibytes = Number(/^Pss:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1] ?? 0)
  return (kibibytes * 1024) / 1e6
}

/**
 * Returns the resident memory of one process. Unlike the result of `readProcessMemoryMB`, this figure does not change when other Node
 * processes start. Linux only.
 */
export function readResidentMemoryMB(pid: number): { resident: number; anonymous: number } {
  const field = readProcStatusMB(pid)
  return { resident: field('VmRSS'), anonymous: field('RssAnon') }
}

function readProcStatusMB(pid: number): (field: string) => number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return field => (Number(new RegExp(`^${field}:\\s+(\\d+)`, 'm').exec(status)?.[1] ?? 0) * 1024) / 1e6
}

/**
 * Watches the resident memory of a process and its children. Returns a function that stops watching and returns the peak in MB. The kernel
 * records each process's peak between two samples, so no peak is missed. The shared code of Node and of the system's libraries is counted
 * only once. Linux only.
 * @param isCounted selects the children by their command line, in which each argument ends with a zero byte
 */
export function watchPeakMemory(pid: number, isCounted: (commandLine: string) => boolean): () => number {
  const lineOf = (each: number): string => readFileSync(`/proc/${each}/cmdline`, 'utf8')
  const peakOf = (each: number): { all: number; files: number } => {
    const field = readProcStatusMB(each)
    return { all: field('VmHWM'), files: field('RssFile') }
  }
  const ownLine = lineOf(pid)
  const ofChild = (each: number): number => {
    // Skip a child that still has its parent's command line. Until it has loaded its own program, it shows the memory of its parent.
    const line = lineOf(each)
    if (line === ownLine || !isCounted(line)) return 0
    const { all, files } = peakOf(each)
    return all - files
  }
  const resetPeak = (): void => writeFileSync(`/proc/${pid}/clear_refs`, '5')
  let highest = 0
  const sample = (): void => {
    const { all } = peakOf(pid)
    resetPeak()
    highest = Math.max(highest, all + sumOverTree(pid, ofChild))
  }
  resetPeak()
  const timer = setInterval(() => {
    // The process may no longer exist, because a failed run terminates it without stopping this timer.
    if (existsSync(`/proc/${pid}/task`)) sample()
  }, 50).unref()
  return () => {
    clearInterval(timer)
    sample()
    return highest
  }
}

/** Sums a measurement over a process and all its descendants. Retries if a child exits meanwhile. */
function sumOverTree(pid: number, measure: (pid: number) => number, attempts = 1000): number {
  try {
    return listProcessTree(pid).reduce((sum, each) => sum + measure(each), 0)
  } catch (thrown) {
    if (attempts === 1) throw thrown
    return sumOverTree(pid, measure, attempts - 1)
  }
}

/**
 * Finds the innermost descendant process whose command line contains `text`. This search is needed because a sandboxed process cannot
 * report its real process id.
 */
export function findDescendantByCommandLine(pid: number, text: string): number | undefined {
  if (process.platform !== 'linux') return undefined
  return listProcessTree(pid).findLast(each => readFileSync(`/proc/${each}/cmdline`, 'utf8').includes(text))
}

function listProcessTree(pid: number): number[] {
  const tasks = readdirSync(`/proc/${pid}/task`)
  const children = tasks.flatMap(task =>
    readFileSync(`/proc/${pid}/task/${task}/children`, 'utf8').split(' ').filter(Boolean)
  )
  return [pid, ...children.flatMap(child => listProcessTree(Number(child)))]
}

/** Returns user time plus kernel time. The two are adjacent fields of `/proc/<pid>/stat`. */
function readStatCpuMs(pid: number, field: number): number {
  // The second field is the name of the program in parentheses. The name can contain spaces and parentheses, so the other fields start
  // after the last `)`.
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1)?.split(' ') ?? []
  return (Number(fields[field]) + Number(fields[field + 1])) * tickMs
}

/** `/proc` counts processor time in units of 10 ms. */
const tickMs = 10
