/** A backup of the state of an earlier version, which the operator can restore. */
export interface OldState {
  readonly generation: number
  /** The version of the code that wrote the state (`ObjectPlan.version`). */
  readonly version: number
  readonly chainId: string
  /** The wall clock time at which the object stopped using this state. The backup lacks all later changes. */
  readonly sinceMs: number
  /** The approximate size on disk. */
  readonly bytes: number
  /** Set if a restore has replaced this state. Its last writes exist nowhere else, so a clean-up sets it aside instead of deleting it. */
  readonly isUnique?: true
}
