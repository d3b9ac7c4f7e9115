import { extractErrorLine } from '@instar/formats'

/** How a process ended. */
export interface ProcessExit {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** The error that the process has reported before it ended. */
  readonly reported?: string
  /** Advice for the operator, if the process failed because it accessed a path outside its sandbox. */
  readonly hint?: string
  readonly lastStderr: string
  /** The last lines of both output streams. Set only for programs, which often print their errors to stdout. */
  readonly lastLines?: readonly string[]
  readonly uptimeMs: number
}

/** Describes how the process exited, such as `exit code 1` or `SIGKILL`, followed by any error message. */
export function describeProcessExit(exit: ProcessExit): string {
  const how = exit.signal ?? (exit.code === null ? 'it could not be started' : `exit code ${exit.code}`)
  // If a signal ended the process, do not search stdout for an error, because its last lines are usually ordinary log lines.
  const printed = exit.signal === null ? exit.lastLines?.join('\n') : undefined
  const message = exit.reported ?? (extractErrorLine(exit.lastStderr) || extractErrorLine(printed ?? ''))
  return `${how}${message === '' ? '' : `, ${message}`}${exit.hint === undefined ? '' : ` (${exit.hint})`}`
}
