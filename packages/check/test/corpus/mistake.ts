import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import type { CheckFailure, Specification } from '@instar/check'

type Kind = CheckFailure['kind']

export interface UpgradeUnderTest {
  readonly versions: readonly [ClassDefinition, ...UpgradeDefinition[]]
  readonly specifications: readonly Specification[]
}

/** A test case for the upgrade checker: an upgrade with a deliberate mistake, and the same upgrade without it. */
export interface Mistake {
  readonly planted: string
  /** What a generated test must contain to reveal the mistake. Absent if ordinary calls and events are enough. */
  readonly needs?:
    | 'edge cases'
    | 'large numbers'
    | 'names in both cases'
    | 'a named time zone'
    | 'a cursor'
    | 'earlier results'
    | 'another clock'
    | 'several callers'
    | 'a long history'
    | 'a large state'
    | 'chance'
    | 'a module variable'
  /** The expected report: its text must match `naming`, and its kind must be `kind`. List several kinds if any of them may be found first. */
  readonly found: { readonly kind: Kind | readonly Kind[]; readonly naming: RegExp }
  readonly wrong: UpgradeUnderTest
  readonly corrected: UpgradeUnderTest
}
