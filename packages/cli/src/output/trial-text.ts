import { durationWords } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'

type Trial = NonNullable<PeerStatus['versions'][number]['trial']>

export function trialSummary({ calls, errors, answered, answeredMin }: Trial): string {
  if (calls === 0) return 'no calls yet'
  const enough = answered >= answeredMin ? '' : ` (${answered} of ${answeredMin} required successes)`
  return `${errors} errors in ${calls} calls${enough}`
}

/** Describes the results and the remaining time of a trial (§15). */
export function trialLines(trial: Trial): readonly string[] {
  const { before, crashes, probes, remarks } = trial
  const usual = before === undefined ? '' : `; ${before.errorPercent} % of ${before.calls} failed before the switch`
  return [
    `trial so far: ${trialSummary(trial)}${usual}`,
    ...(crashes === 0 ? [] : [`crashes so far: ${crashes}`]),
    ...(probes === undefined
      ? []
      : [`probe ${probes.method}: ${probes.answered} answered, ${probes.missedInARow} missed in a row`]),
    `time left: ${timesLeft(trial)}`,
    ...remarks
  ]
}

function timesLeft({ stableLeftMs, timeoutLeftMs, idleLeftMs }: Trial): string {
  return [
    `${durationWords(stableLeftMs)} until the minimum duration`,
    ...(idleLeftMs === undefined ? [] : [`${durationWords(idleLeftMs)} until it can succeed without more calls`]),
    ...(timeoutLeftMs === undefined ? [] : [`${durationWords(timeoutLeftMs)} until it fails`])
  ].join(', ')
}
