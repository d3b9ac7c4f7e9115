import type { FindingKind } from './findings.js'

/**
 * The result of a check that runs before a release is signed. A failure stops the release, and so does a check without a verdict. A check
 * that does not apply stops nothing. {@link FindingKind} defines these two cases.
 */
export type CheckResult<Report> =
  | { readonly kind: 'pass' | 'failure'; readonly report: Report }
  | {
      readonly kind: Extract<FindingKind, 'inapplicable'>
      /** A clause that follows the word "because". */
      readonly cause: string
    }
  | UndecidedCheck

/** A check that applies, but has reached no verdict. */
export interface UndecidedCheck {
  readonly kind: Extract<FindingKind, 'undecided'>
  /** A clause that follows the word "because". */
  readonly cause: string
  /** Sentences that say what the author can do. */
  readonly remedy: string
}
