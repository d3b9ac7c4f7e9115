import type { NodeCall } from '@instar/simulator-runtime/testing'
import type { CheckViolation } from '../violation.js'
import { formatViolation } from '../history/result.js'
import { formatCheckedCall } from '../reference/calls.js'
import { formatValueShort } from '../plain-values.js'

/** One line in the transcript of a network history. For a client's call, the result is appended when the call ends. */
export interface NetworkTranscriptLine {
  readonly atMs: number
  what: string | NodeCall
}

/** The caller name for the calls that the author's final check, `atRest`, makes. The transcript shows such a call only if it caused the failure. */
export const atRestCallerName = 'atRest'
const nodeCallsMax = 24

/** Formats a failed history of a network. The transcript lists all events and clients' calls, and the calls between nodes that most likely matter. */
export function formatNetworkTranscript(
  lines: readonly NetworkTranscriptLine[],
  wrong: NetworkTranscriptLine | undefined,
  violation: CheckViolation
): string {
  const nodeCalls = lines.flatMap(({ what }) => (typeof what === 'string' ? [] : [what]))
  const timers = new Set(nodeCalls.filter(({ kind }) => kind === 'timer').map(({ method }) => method))
  const isOfTimer = ({ kind, trail }: NodeCall): boolean =>
    kind === 'timer' || timers.has(trail.split('.').at(-1) ?? '')
  const isRoutine = (call: NodeCall): boolean => isOfTimer(call) && (call.kind === 'timer' || call.kind === 'query')
  const seen = new Set<string>()
  const isNew = (text: string): boolean => seen.size < seen.add(text).size
  const distinct = nodeCalls.filter(
    call => (call.error === undefined && !isOfTimer(call)) || isNew(formatNodeCall(call))
  )
  const chosen = distinct.length <= nodeCallsMax / 3 ? distinct : distinct.filter(call => !isRoutine(call))
  // Hide the queries that nodes sent to each other before the failing line. A query changes nothing, so it rarely explains the failure.
  const earlier = new Set(lines.slice(0, wrong && lines.indexOf(wrong)).map(({ what }) => what))
  const shown = new Set(
    chosen.filter(call => chosen === distinct || call.kind !== 'query' || !earlier.has(call)).slice(-nodeCallsMax)
  )
  const kept = lines.filter(
    line =>
      line === wrong ||
      (typeof line.what === 'string' ? !line.what.startsWith(`${atRestCallerName} calls`) : shown.has(line.what))
  )
  const written = kept.map(line => {
    const seconds = ((line.atMs - (lines[0]?.atMs ?? 0)) / 1000).toFixed(3).padStart(7)
    return `${seconds} ${line === wrong ? '→' : ' '} ${typeof line.what === 'string' ? line.what : `  ${formatNodeCall(line.what)}`}`
  })
  const hidden = lines.length - kept.length
  const note = hidden === 0 ? [] : [`(Timers and calls that are not shown: ${hidden}.)`]
  return [...written, ...note, ...formatViolation(violation)].join('\n')
}

function formatNodeCall(call: NodeCall): string {
  const { from, to, kind, error, result } = call
  const response = error === undefined ? formatValueShort(result) : `${error.code} (${error.detail.message})`
  const name = call.version === 0 ? formatCheckedCall(call).replace(/^\w+\./, '') : formatCheckedCall(call)
  return `${kind === 'timer' ? 'a timer' : from} calls ${to}: ${name} = ${response}`
}
