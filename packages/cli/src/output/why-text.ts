import { formatDuration, shortenPeerId, stripFullStop, toVersionState } from '@instar/formats'
import type { FaultSummary, GateExplanation, WhyReport } from '@instar/node/control'
import type { CommandOutput } from '../io.js'
import type { OutputLines } from './lines.js'
import { formatLosses } from './loss-declaration.js'
import { formatPhaseAsVersionState, formatTrialProgress } from './status-text.js'

/** Returns the output of `instar why`: it explains for each version why the peer does or does not upgrade to it (R18). */
export function formatWhyReport(why: WhyReport, output: CommandOutput, nowMs: number): OutputLines {
  const heard =
    why.lastHeardMs === undefined || why.lastHeardMs === 0 ? '' : ` (heard ${formatDuration(why.lastHeardMs)} ago)`
  const lines = [`${output.names.formatNameAndId(why.peer)}${heard}`, why.summary, ...formatFacades(why)]
  if (why.differences !== undefined) lines.push(`Its last release responds differently: ${why.differences}.`)
  // Of the committed and superseded versions, show only the oldest one and the two newest ones. Versions retire in order, so the oldest one
  // explains why the others are still served.
  const skipped = why.versions.filter(({ phase }) => phase === 'committed' || phase === 'superseded').slice(1, -2)
  for (const version of why.versions) {
    if (version === skipped[0]) lines.push('', `and ${skipped.length} more: instar status --history`)
    if (skipped.includes(version)) continue
    lines.push(
      '',
      `v${version.version} ${version.title}: ${formatPhaseAsVersionState(version.phase, output)}`,
      `  ${version.summary}`
    )
    if (version.deadline !== undefined) lines.push(`  deadline ${version.deadline.at}: ${version.deadline.then}`)
    if (version.back !== undefined) lines.push(`  rollback: ${version.back}`)
    if (version.judged !== undefined) lines.push(`  trial: ${version.judged}`)
    if (version.trial !== undefined) lines.push(...formatTrialProgress(version.trial).map(line => `  ${line}`))
    for (const gate of version.gates) lines.push(`  ${formatGate(gate, output)}`, ...formatWaitChain(gate))
  }
  if (why.faults.length > 0)
    lines.push('', 'failures at this peer:', ...why.faults.map(each => `  ${formatFault(each, nowMs)}`))
  return [
    ...lines,
    ...formatLosses(why.losses ?? []),
    ...formatExceptions(why, nowMs),
    ...formatFailedProcessOutput(why, nowMs)
  ]
}

/**
 * Formats the diagnostics of one version: the data that it loses, the last exceptions that the version's code threw, and the last output lines of the version's
 * program if that has failed.
 */
export function formatVersionDiagnostics(
  why: WhyReport,
  version: number | undefined,
  nowMs: number
): readonly string[] {
  const exceptions = why.exceptions?.filter(each => each.version === version)
  return [
    ...formatLosses(why.losses?.filter(each => each.version === version) ?? []),
    ...formatExceptions({ ...why, exceptions }, nowMs),
    ...(why.output?.version === version ? formatFailedProcessOutput(why, nowMs) : [])
  ]
}

function formatExceptions({ exceptions = [] }: WhyReport, nowMs: number): readonly string[] {
  return exceptions.flatMap(({ version, message, stack, at }) => [
    '',
    `the code of v${version} threw ${formatDuration(Math.max(0, nowMs - Date.parse(at)))} ago: ${message}`,
    ...stack.map(frame => `  at ${frame}`)
  ])
}

function formatFailedProcessOutput({ output }: WhyReport, nowMs: number): readonly string[] {
  if (output === undefined || output.lines.length === 0) return []
  const { version, source, process, rehearsal, at, lines } = output
  const age = formatDuration(Math.max(0, nowMs - Date.parse(at)))
  const heading = `the ${process === undefined ? source : `process ${process}`} of v${version} failed${rehearsal ? ' in a rehearsal' : ''} ${age} ago; its last lines:`
  return ['', heading, ...lines.map(line => `  ${line}`)]
}

function formatFault(
  { class: name, version, role, method, kind, count, last, cause, caller }: FaultSummary,
  nowMs: number
): string {
  const where = role === undefined || role === 'object' ? '' : ` (${role} simulation object)`
  const often = count === 1 ? 'once' : `${count} times, last`
  const age = formatDuration(Math.max(0, nowMs - Date.parse(last)))
  const what = method === '' ? '' : `, ${method}`
  const whose = caller === undefined ? '' : `, during a call of ${shortenPeerId(caller)}`
  return `${name} v${version}${where}${what}: ${kind} ${often} ${age} ago${whose}: ${cause}`
}

/** Formats one line per version. Each line shows what handles that version's calls: the running service itself, or a simulation object. */
function formatFacades({ facades }: WhyReport): readonly string[] {
  if (facades.length < 2) return []
  return facades.map(({ version, role, model }) =>
    role === 'object'
      ? `  v${version} is served by the object`
      : `  v${version} is served by a ${role} simulation object (${model ?? 'direct'})`
  )
}

/** Formats a chain of waiting peers: A waits for B, B waits for C, and so on. */
function formatWaitChain({ chain = [] }: GateExplanation): readonly string[] {
  return chain.map(
    ({ peer, phase, reason }, i) =>
      `${' '.repeat(11 + 2 * i)}${shortenPeerId(peer)} (${toVersionState(phase)}): ${reason}`
  )
}

function formatGate(gate: GateExplanation, output: CommandOutput): string {
  const state = gate.open ? output.style('green', 'open') : output.style('yellow', 'closed')
  const reason = gate.open ? '' : ` ${stripFullStop(gate.reason)}.`
  const more = gate.waitsForCount > gate.waitsFor.length ? ` and ${gate.waitsForCount - gate.waitsFor.length} more` : ''
  const names = `${gate.waitsFor.map(shortenPeerId).join(', ')}${more}`
  const peers = gate.waitsFor.length === 0 ? '' : ` ${gate.gate === 'health' ? 'Closed by' : 'Waits for'} ${names}.`
  const ends = gate.ends === undefined ? '' : ` ${gate.ends.charAt(0).toUpperCase()}${gate.ends.slice(1)}.`
  const later = gate.lookAgainAt === undefined ? '' : ` Next check at ${gate.lookAgainAt}.`
  return `${gate.gate.padEnd(8)} ${state}${reason}${peers}${ends}${later}`
}
