import { omitUndefined } from '@instar/formats'
import { findTimerRoute } from '@instar/gateway'
import { membersChangedTimerName, runningRevisionPlaceholder, type TimerInfo } from '@instar/simulator-runtime/peer'
import type { TimerSummary } from '../schema/timers.js'
import type { Engine } from '../../engine/engine.js'

/** Converts a timer to the form that `instar service timers` shows. */
export function toTimerSummary({ revision, nextMs, everyMs, name, method, attempts }: TimerInfo): TimerSummary {
  return {
    name,
    method,
    attempts,
    next: new Date(nextMs).toISOString(),
    ...omitUndefined({
      version: revision === runningRevisionPlaceholder ? undefined : revision,
      everyMs: everyMs === 0 ? undefined : everyMs
    })
  }
}

/** Returns a warning for each version whose timers cannot run because the peer does not serve that version. */
export function listUnrunnableTimerProblems(engine: Pick<Engine, 'state' | 'routes'>): string[] {
  const { status, switching, timerRevisions } = engine.state.host
  if (status === 'down' || switching !== undefined) return []
  return timerRevisions
    .filter(revision => revision !== runningRevisionPlaceholder && findTimerRoute(engine, revision) === undefined)
    .map(
      version =>
        `The timers of version ${version} cannot run while this peer does not serve that version. \`instar service timers\` shows them, and \`instar service timers --remove --at-version ${version}\` removes them.`
    )
}

/** Returns a problem for each method whose timers keep failing. It omits the names of timers, which often hold a user's data. */
export function listFailingTimerProblems(failing: readonly TimerInfo[] = []): string[] {
  const problems = failing.map(
    ({ name, method }) =>
      `The method ${method} keeps failing when ${name === membersChangedTimerName ? '`onMembersChanged`' : 'a timer'} runs it. \`instar log\` shows the error. Remove the cause or release a repair; the peer retries at least every ten minutes. \`instar service timers\` shows the timer, and \`--remove\` removes it.`
  )
  return [...new Set(problems)]
}
