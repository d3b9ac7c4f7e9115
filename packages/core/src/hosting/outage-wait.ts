import { embedReasonInSentence, type ReasonOrText } from '@instar/formats'
import type { Now } from '../now.js'
import type { PeerState } from '../state/state.js'
import type { Wait } from '../state/wait.js'
import { createHostDownWait } from './supervise.js'

/** An outage needs a person only after this time. A shorter one is probably a restart, which ends by itself. */
const outageMsMax = 60_000

/** Returns why the serving clock stands still, as the wait of a trial or a probation. Returns undefined while it runs. */
export function findOutageWait(state: PeerState, now: Now, period: 'trial' | 'probation'): Wait | undefined {
  const { reported, outageMonoMs } = state.downtime
  const endsByItself = now.monoMs - outageMonoMs <= outageMsMax
  const frame = (clause: string): string => `its ${period} waits until the peer can serve: ${clause}`
  const explain = (cause: ReasonOrText): ReasonOrText => embedReasonInSentence(cause, frame)
  const { outage, databaseCheck } = state.versions.get(state.running)?.trial ?? {}
  if (outage !== undefined) {
    const reason =
      outage.silent === undefined
        ? 'the peer checks whether its databases answer'
        : `it waits for its database ${outage.silent}, which does not answer; its trial then begins afresh`
    return { code: 'database', reason, cause: outage.silent, endsByItself }
  }
  if (state.host.status !== 'up') return createHostDownWait(state, error => frame(`the host process is down: ${error}`))
  if (reported?.isPlanned === true) return { code: 'host', reason: explain(reported.cause) }
  const silent = databaseCheck?.silent
  const cause = reported?.cause ?? (silent === undefined ? undefined : `its database ${silent} does not answer`)
  return cause === undefined
    ? undefined
    : { code: 'outage', reason: explain(cause), cause: explain(cause), endsByItself }
}
