// An operator's yes to a version. It passes only what the operator could know of at that time, so the peer records when each yes was given.

/** The journal has these words as commands of the operator; see `OperatorCommand`. */
export const approvalWords = ['consent', 'approve', 'goNow', 'passPause', 'passDoubt'] as const

/** What the operator has said yes to. `passDoubt` lasts until the version starts over, and `keepTrial` until its next trial. */
export type Approval = Set<(typeof approvalWords)[number] | 'keepTrial'>

/** For each check, the answers that pass it. */
const passedBy = {
  /** The rule `ask`, a manual schedule, a revert to the snapshot, and the skip of an earlier version. */
  question: ['consent', 'approve', 'goNow'],
  /** A long pause, a missing connection, and the wait of a group's last member. These can arise after the answer to `ask`. */
  risk: ['approve', 'goNow'],
  /** The waves and the strategy. */
  turn: ['goNow', 'passPause'],
  /** A maintenance window, the `settled` check, a lapsed membership, and documents that other peers seem to have. */
  wait: ['goNow'],
  /** Failures at other peers. */
  pause: ['passPause'],
  rehearsal: ['passDoubt'],
  health: ['keepTrial']
} as const

/** Whether the operator's approval of this very version passes a check. The policy does not count. */
export function isWaived(progress: { readonly approval: Approval } | undefined, check: keyof typeof passedBy): boolean {
  return progress !== undefined && passedBy[check].some(word => progress.approval.has(word))
}
