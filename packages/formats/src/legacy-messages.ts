// Halts and old journal entries have no fields for some facts, so those facts must be recognised in their message texts. No other file may
// base a decision on the text of a reason or a halt.

/**
 * The prefix of the reason in a halt that `instar revert` creates. A separate field is not possible, because older peers reject a halt with
 * an unknown field.
 */
export const revertHaltReasonPrefix = 'reverted by its authors'

/** Whether a halt comes from `instar revert`. */
export function isRevertHalt({ reason }: { readonly reason: string }): boolean {
  return reason.startsWith(revertHaltReasonPrefix)
}

/**
 * Whether the text of a stored cause says that the version was halted. Instar 0.2.0 stored causes without a code, and such entries stay in
 * the journal after Instar is updated.
 */
export function isLegacyHaltCause(text: string): boolean {
  return text.startsWith('it was halted: ')
}
