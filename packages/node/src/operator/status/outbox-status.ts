import type { OutboxStats, QueuedCall } from '@instar/simulator-runtime/host'
import type { ShownQueuedCall } from '../schema/outbox.js'

/** Converts a queued call to the form that `instar service outbox` shows. */
export function toShownQueuedCall({ queuedMs, ...call }: QueuedCall): ShownQueuedCall {
  return { ...call, queued: new Date(queuedMs).toISOString() }
}

/** Returns a warning if the outbox is almost full, and a warning if a ban holds up queued calls. */
export function outboxProblems(outbox: OutboxStats | undefined): string[] {
  if (outbox === undefined) return []
  const { waiting, fullest, bannedBy } = outbox
  const problems: string[] = []
  if (fullest !== undefined) {
    problems.push(
      `The outbox is full or almost full: ${waiting} calls wait, and the longest queue is for peer ${fullest}. Commands that find no room for a call get \`Busy\`. Check that the receiver is running and has finished its upgrade. \`instar service outbox\` shows the calls.`
    )
  }
  if (bannedBy !== undefined) {
    problems.push(
      `Queued calls to peer ${bannedBy} wait, because that peer has banned their method after its service crashed or hung. The first call may be the cause. \`instar service outbox\` shows the calls, and \`instar service outbox --remove\` removes one.`
    )
  }
  return problems
}
