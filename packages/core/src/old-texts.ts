// Instar 0.3.0 states some facts only in its texts. Only this file may decide by the text of a problem, a reason or a halt.

/** The reason in the halt of `instar revert` begins with these words. Older peers would refuse a further field in a halt. */
export const revertMark = 'reverted by its authors'

/** Whether a halt comes from `instar revert`. */
export function isRevertHalt({ reason }: { readonly reason: string }): boolean {
  return reason.startsWith(revertMark)
}

/**
 * Reads a problem that has no record. Its subject is its first clause, without the times and counts that change while it lasts. The
 * command `notify` of 0.3.0 has stored its problems by that subject.
 */
export function fromOldProblem(text: string): { text: string; subject: string; version: number } {
  const [clause = ''] = text.split(/[:.;] /)
  const subject = clause.replace(/(?<![Vv]ersion )\b\d[\w.:-]*( (ms|s|min|h|d|days?)\b)?/g, '#').replace(/#( #)+/g, '#')
  return { text, subject, version: Number(/^Version (\d+) /.exec(text)?.[1] ?? 0) }
}

/** Whether a cause without a code records a halt. The journals of 0.3.0 still hold such causes from 0.2.0. */
export function isOldHaltCause(text: string): boolean {
  return text.startsWith('it was halted: ')
}
