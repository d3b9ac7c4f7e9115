import { go, wait } from '../decision.js'
import type { ScheduleFunction } from '../facts.js'

/** Polling can be infrequent, because an approval triggers an evaluation immediately. */
const lookAgainMs = 3_600_000

/** Upgrades when an operator of this peer approves. */
export function manual(): ScheduleFunction {
  return ({ approved, version }) =>
    approved
      ? go('manual: approved by an operator of this peer')
      : wait(`manual: waits for \`instar peer approve ${version}\` on this peer`, { kind: 'approval', lookAgainMs })
}
