import type { GeneratedTestCoverage } from '../coverage/gaps.js'
import type { CheckedCall } from '../reference/calls.js'
import type { CallResponse } from '../reference/reference-object.js'
import type { CheckViolation } from '../violation.js'
import type { TestHistory } from './steps.js'

export interface TranscriptLine {
  readonly what: string
  /** The time that `ctx.now()` returns. */
  readonly atMs: number
  /** Describes which object or simulation object served the call. */
  readonly by?: string
  readonly caller?: string
  /** The states that the versions should have after this line of the transcript. */
  readonly expected?: string
  /** The states in the database after this line of the transcript. */
  readonly real?: string
}

/** A response of the real code, and its place in the history. */
export interface ObservedResponse {
  readonly call: CheckedCall
  readonly response: CallResponse
  /** The number of steps that had begun, and of transcript lines that existed, when the response arrived. */
  readonly stepCount: number
  readonly lineCount: number
  readonly violation?: CheckViolation | undefined
}

export interface HistoryResult {
  readonly flaw?: CheckViolation
  readonly lines: readonly TranscriptLine[]
  readonly calls: number
  readonly events: number
  readonly coverage: GeneratedTestCoverage
  /** The names of the data that the old class would have changed during a trial, and that a rollback has left as it was before. */
  readonly staleData?: readonly string[]
  /** The calls of steps that have failed because the confinement has refused a connection or a file. They are not among the steps of `ran`. */
  readonly refusedCalls?: readonly CheckedCall[]
  /** The steps that actually ran, with their final arguments. Steps after a failure are omitted. */
  readonly ran: TestHistory
}

/**
 * Formats a failed test for users. It lists each event and call with its time, the object that served it, and the expected and real states
 * after it. The line with the mistake is marked.
 */
export function formatHistoryTranscript({ lines, flaw, ran }: HistoryResult): string {
  const width = Math.min(Math.max(...lines.map(each => each.what.length), 0), 60)
  const hasOtherCallers = lines.some(({ caller }) => caller !== undefined && caller !== ran.first.caller)
  const timeLength = lines.every(each => each.atMs % 1000 === 0) ? '00:00:00'.length : '00:00:00.000'.length
  const written = lines.flatMap((line, i) => {
    const { what, by, caller = '' } = line
    const before = lines[i - 1]
    const isWrong = flaw !== undefined && i === lines.length - 1
    const [day, time] = splitDayAndTime(line)
    const isSameDay = before !== undefined && splitDayAndTime(before)[0] === day
    const isUnchanged = before?.expected === line.expected && before?.real === line.real
    const text =
      by === undefined ? what : `${what.padEnd(width)}   (${by}${hasOtherCallers ? `, called by ${caller}` : ''})`
    return [
      ...(isSameDay ? [] : [i === 0 ? `${day} (times in UTC, the code runs in the time zone ${ran.zone})` : day]),
      `${time.slice(0, timeLength)} ${isWrong ? '→' : ' '} ${text}`,
      ...(isUnchanged && !isWrong ? [] : formatStates(line).map(each => ' '.repeat(timeLength + 5) + each))
    ]
  })
  return [...written, ...(flaw === undefined ? [] : formatViolation(flaw))].join('\n')
}

function splitDayAndTime({ atMs }: TranscriptLine): readonly [string, string] {
  return new Date(atMs).toISOString().split('T') as [string, string]
}

function formatStates({ expected = '', real = '' }: TranscriptLine): readonly string[] {
  return [...(expected === '' ? [] : [`expected  ${expected}`]), ...(real === '' ? [] : [`real      ${real}`])]
}

export function formatViolation({ kind, text, expected, actual }: CheckViolation): readonly string[] {
  return [
    `${kind}: ${text}`,
    ...(expected === undefined ? [] : [`  expected  ${expected}`]),
    ...(actual === undefined ? [] : [`  actual    ${actual}`])
  ]
}
