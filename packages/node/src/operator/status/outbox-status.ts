import { formatCount, shortenPeerId, stripFullStop, toOneLine } from '@instar/formats'
import type { WaitingCall } from '@instar/gateway'
import type { DeadLetterStats, OutboxStats, StalledOutboxCall } from '@instar/simulator-runtime/peer'

/**
 * A stalled call is a warning until it has waited this long, and a problem afterwards. Shorter stalls are normal, for example while the
 * receiver restarts or upgrades.
 */
const stalledMsMax = 3_600_000
const incomingShownMax = 3

/** Converts a queued call or a dead letter to the form that the control API returns. */
export function toCallSummary<Call extends { readonly queuedMs: number }>({
  queuedMs,
  ...call
}: Call): Omit<Call, 'queuedMs'> & { queued: string } {
  return { ...call, queued: new Date(queuedMs).toISOString() }
}

/**
 * Returns a warning if the outbox is almost full. Also returns a warning if queued calls are stuck because the receiving peer refuses their
 * method after a crash or hang of its service.
 */
export function listOutboxProblems(outbox: OutboxStats | undefined): string[] {
  if (outbox === undefined) return []
  const { waiting, fullest, bannedBy } = outbox
  const problems: string[] = []
  if (fullest !== undefined) {
    problems.push(
      `The outbox is full or almost full: ${waiting} calls wait, and the longest queue is for peer ${fullest}. If a command's call does not fit into the outbox, the command fails with \`Busy\`. Check that the receiver is running and has finished its upgrade. \`instar service outbox\` shows the calls.`
    )
  }
  if (bannedBy !== undefined) {
    problems.push(
      `Queued calls to peer ${bannedBy} wait, because that peer has banned their method after its service crashed or hung. The first call may be the cause. \`instar service outbox\` shows the calls, and \`instar service outbox --remove\` removes one.`
    )
  }
  return problems
}

/**
 * Describes the queued calls that their receiver rejects for now, or that keep failing.
 * @param incoming the calls of other members that this peer rejects for now
 */
export function describeStalledCalls(
  outbox: OutboxStats | undefined,
  incoming: readonly WaitingCall[],
  nowMs: number
): { readonly warnings: string[]; readonly problems: string[] } {
  const all = [
    ...(outbox?.stalled ?? []).map(each => ({ waitedMs: nowMs - each.queuedMs, text: describeStalledCall(each) })),
    ...incoming.slice(0, incomingShownMax).map(each => ({ ...each, text: describeIncomingCall(each) }))
  ]
  const { warnings = [], problems = [] } = Object.groupBy(all, ({ waitedMs }) =>
    waitedMs < stalledMsMax ? 'warnings' : 'problems'
  )
  return { warnings: warnings.map(each => each.text), problems: problems.map(each => each.text) }
}

function describeIncomingCall({ peer, method, version, reason }: WaitingCall): string {
  const first = method === undefined ? 'they need' : `a call of ${toOneLine(method)} needs`
  return `The calls of peer ${shortenPeerId(peer)} wait, because ${first} version ${version}: ${stripFullStop(reason)}. \`instar why\` shows what this peer waits for.`
}

function describeStalledCall({ id, peer, method, lastError, reason, waiting }: StalledOutboxCall): string {
  const next =
    lastError === 'Disallowed' || lastError === 'NotYet'
      ? 'Delivery continues when that peer upgrades, or ends its trial. `instar why` there shows what it waits for.'
      : 'This peer keeps trying. Check that the receiver is running and has finished its upgrade.'
  return `The outbox holds ${formatCount(waiting, 'call')} for peer ${shortenPeerId(peer)}, because a call of ${method} gets \`${lastError}\`: ${stripFullStop(reason)}. ${next} \`instar service outbox --remove ${id}\` makes that call a dead letter.`
}

/**
 * Returns the problems of the dead-letter queue, keyed by problem code. Two kinds of dead letters are not reported: calls that their
 * receiver has declined, and calls that the operator has removed from the outbox.
 */
export function listDeadLetterProblems(stats: DeadLetterStats | undefined): Record<string, string> {
  const { undelivered = 0, discarded = 0 } = stats ?? {}
  return {
    ...(undelivered > 0 && {
      deadLetters: `The dead-letter queue has ${formatCount(undelivered, 'call')} that the outbox no longer tries to deliver. \`instar service dead-letters\` shows why. Remove the cause and add \`--retry --all\`, or delete the calls with \`--drop --all\`.`
    }),
    ...(discarded > 0 && {
      discardedCalls: `This peer has lost ${formatCount(discarded, 'undelivered call')}, because the dead-letter queue was full. \`instar log\` names their receivers and methods. Retry the dead letters that you need. \`instar service dead-letters --drop --all\` then clears this problem.`
    })
  }
}
