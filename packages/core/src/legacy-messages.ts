// Halts and old journal entries state some facts only in their texts. Only this file may decide by the text of a reason or a halt.

/**
 * The prefix of the reason in a halt that `instar revert` creates. A separate field is not possible, because older peers reject a halt with
 * an unknown field.
 */
export const revertHaltReasonPrefix = 'reverted by its authors'

/** Whether a halt comes from `instar revert`. */
export function isRevertHalt({ reason }: { readonly reason: string }): boolean {
  return reason.startsWith(revertHaltReasonPrefix)
}

/** Whether a cause without a code records a halt. A journal keeps such causes from Instar 0.2.0 through all updates. */
export function isLegacyHaltCause(text: string): boolean {
  return text.startsWith('it was halted: ')
}
