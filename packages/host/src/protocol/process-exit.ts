import type { WatchReport } from './watch-report.js'

/** How a host process ended. */
export interface ProcessExit {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  readonly reported?: string
  /** How the host's program ended. Set only if the peer stopped the host because the program had ended. */
  readonly program?: string
  readonly watch?: WatchReport
  readonly lastStderr: string
  /** The last lines of both output streams. Set only for programs, which often print their errors to stdout. */
  readonly lastLines?: readonly string[]
  readonly uptimeMs: number
}

/** Describes how the process exited, such as `exit code 1` or `SIGKILL`, followed by any error message. */
export function describeProcessExit(exit: ProcessExit): string {
  if (exit.program !== undefined) return exit.program
  if (exit.watch?.type === 'memory') return `it used more than ${exit.watch.limitMiB} MiB of memory`
  if (exit.watch?.type === 'stalled') return `its event loop was blocked for ${exit.watch.silentMs} ms`
  const how = exit.signal ?? (exit.code === null ? 'it could not be started' : `exit code ${exit.code}`)
  // After a signal, the last line of stdout is usually an ordinary log line.
  const printed = exit.signal === null ? exit.lastLines?.at(-1) : undefined
  const message = exit.reported ?? (lastLine(exit.lastStderr) || lastLine(printed ?? ''))
  return message === '' ? how : `${how}, ${message}`
}

function lastLine(text: string): string {
  const lines = text.split('\n').map(line => line.trim())
  // V8 and Node print the error first, and then a stack trace and the version.
  const errorLine = lines.find(line => /^(FATAL )?\w*Error\b|^FATAL ERROR/.test(line))
  return (errorLine ?? lines.findLast(line => line !== '') ?? '').slice(0, 300)
}

/** Whether V8 has ended the process because its heap was full. */
export function isHeapFull({ lastStderr }: ProcessExit): boolean {
  return /heap out of memory|Reached heap limit/.test(lastStderr)
}
