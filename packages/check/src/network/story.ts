import type { NodeCall } from '@instar/simulator-runtime/testing'
import type { Flaw } from '../flaw.js'
import { flawLines } from '../history/result.js'
import { nameOf } from '../reference/calls.js'
import { show } from '../plain-values.js'

/** One line in the transcript of a network history. For a client's call, the result is appended when the call ends. */
export interface StoryLine {
  readonly atMs: number
  what: string | NodeCall
}

/** The caller name for the calls that `atRest` makes. The transcript shows such a call only if it caused the failure. */
export const restCaller = 'atRest'
const nodeCallsMax = 24

/** Formats a failed history of a network. The transcript lists all events and clients' calls, and the calls between nodes that most likely matter. */
export function storyOf(lines: readonly StoryLine[], wrong: StoryLine | undefined, flaw: Flaw): string {
  const nodeCalls = lines.flatMap(({ what }) => (typeof what === 'string' ? [] : [what]))
  const timers = new Set(nodeCalls.filter(({ kind }) => kind === 'timer').map(({ method }) => method))
  const isOfTimer = ({ kind, trail }: NodeCall): boolean =>
    kind === 'timer' || timers.has(trail.split('.').at(-1) ?? '')
  const isRoutine = (call: NodeCall): boolean => isOfTimer(call) && (call.kind === 'timer' || call.kind === 'query')
  const seen = new Set<string>()
  const isNew = (text: string): boolean => seen.size < seen.add(text).size
  const distinct = nodeCalls.filter(call => (call.error === undefined && !isOfTimer(call)) || isNew(wordsOf(call)))
  const chosen = distinct.length <= nodeCallsMax / 3 ? distinct : distinct.filter(call => !isRoutine(call))
  // Hide the queries between nodes that precede the failing line. A query changes nothing, so it rarely explains the failure.
  const earlier = new Set(lines.slice(0, wrong && lines.indexOf(wrong)).map(({ what }) => what))
  const shown = new Set(
    chosen.filter(call => chosen === distinct || call.kind !== 'query' || !earlier.has(call)).slice(-nodeCallsMax)
  )
  const kept = lines.filter(
    line =>
      line === wrong ||
      (typeof line.what === 'string' ? !line.what.startsWith(`${restCaller} calls`) : shown.has(line.what))
  )
  const written = kept.map(line => {
    const seconds = ((line.atMs - (lines[0]?.atMs ?? 0)) / 1000).toFixed(3).padStart(7)
    return `${seconds} ${line === wrong ? '→' : ' '} ${typeof line.what === 'string' ? line.what : `  ${wordsOf(line.what)}`}`
  })
  const hidden = lines.length - kept.length
  const note = hidden === 0 ? [] : [`(Timers and calls that are not shown: ${hidden}.)`]
  return [...written, ...note, ...flawLines(flaw)].join('\n')
}

function wordsOf(call: NodeCall): string {
  const { from, to, kind, error, result } = call
  const answer = error === undefined ? show(result) : `${error.code} (${error.detail.message})`
  const name = call.version === 0 ? nameOf(call).replace(/^\w+\./, '') : nameOf(call)
  return `${kind === 'timer' ? 'a timer' : from} calls ${to}: ${name} = ${answer}`
}
