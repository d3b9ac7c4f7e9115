import type { Contract } from '../contract/contract.js'

/** The names of a contract's queries. */
type QueryNames<C extends Contract> = {
  [M in keyof C['methods']]: C['methods'][M]['kind'] extends 'query' ? M : never
}[keyof C['methods']] &
  string

/**
 * How the peer decides whether the trial of the new class is successful (§15). These settings are copied into the upgrade's signed
 * descriptor. `instar upgrade build --health` can override individual settings.
 */
export interface HealthInit<To extends Contract> {
  /** Whether a peer tests the new version before the upgrade by replaying recent requests and stored entries. Default: true. */
  readonly replay?: boolean
  /** The warm-up period at the start of the trial, during which calls do not count towards the result. Default: 0. */
  readonly waitMs?: number
  /** The trial fails if it is not successful within this time. Default: 0, which means no limit. */
  readonly timeoutMs?: number
  /**
   * What happens after a failed trial. With `back`, the peer rolls back automatically. With `hold`, it waits for the operator's decision.
   * Default: `back`.
   */
  readonly onFailure?: 'back' | 'hold'
  /**
   * The minimum number of completed calls before the peer evaluates the error rate. The trial also needs this many successful calls to
   * succeed, unless `idleCommitMs` has passed. Default: 20.
   */
  readonly minCalls?: number
  /** The trial fails if the error rate is more than this many percentage points higher than before the upgrade. Default: 5. */
  readonly errorPercent?: number
  /**
   * How long the peer waits for `minCalls` successful calls. After this time, the trial can succeed with fewer calls. The default is 0, so
   * that the peer does not wait for callers that may never come.
   */
  readonly idleCommitMs?: number
  /** A query that the peer regularly calls to test the new object. Default: none. */
  readonly probe?: {
    readonly method: QueryNames<To>
    /** The arguments of the query. They must be valid JSON. Default: none. */
    readonly args?: readonly unknown[]
    /** The interval between probe calls. Default: 5 seconds. */
    readonly everyMs?: number
    /** A probe call that takes longer than this counts as missed. Default: 2 seconds. */
    readonly timeoutMs?: number
    /** The trial fails after this many missed probe calls in a row. Default: 3. */
    readonly missesMax?: number
  }
  /** The roll-out stops once the version has failed at this percentage of the peers that tried it, and at two peers or more. Default: 20. */
  readonly abortPercent?: number
}

/** The health settings in the form in which the signed upgrade stores them. The probe's arguments are JSON text. */
export interface HealthDefinition extends Omit<HealthInit<Contract>, 'probe'> {
  readonly probe?: Omit<NonNullable<HealthInit<Contract>['probe']>, 'args' | 'method'> & {
    readonly method: string
    readonly args?: string
  }
}

export function toHealthDefinition<To extends Contract>({ probe, ...words }: HealthInit<To>): HealthDefinition {
  if (probe === undefined) return words
  const { args, ...rest } = probe
  return { ...words, probe: { ...rest, ...(args === undefined ? {} : { args: JSON.stringify(args) }) } }
}
