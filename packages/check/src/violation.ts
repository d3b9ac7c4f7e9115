/**
 * The kinds of violation that a check can find:
 *
 * - `specification`: the specification contradicts itself or the classes
 * - `type`: a response breaks the contract (R6)
 * - `sequence`: a response does not match the earlier calls (R7)
 * - `disallow`: a call was refused, although it must be served (R8)
 * - `identity`: an event such as the upgrade changed a response (R10)
 * - `shadow`: a shadow method, such as `$post`, returned calls that do not have the same effect as the method itself
 * - `simulation`: a simulation object failed, so the peer stopped serving its version
 * - `transform`: a transform gives different results when it is repeated or interrupted, or a twin's `map` ignores stored data
 * - `converter`: `up` or `down` of a derived upgrade throws, gives an invalid value, or does not restore an old value
 * - `erasure`: an old client reads a record and writes it back, which erases a field that only the new version has
 * - `leftover`: a rollback leaves data of the new class behind, at which a second upgrade would stop
 * - `retry`: a retried command ran twice
 * - `interleaving`: a query saw the changes of an unfinished command
 * - `determinism`: the same generated test gave different responses in two runs
 * - `answer`: in a network, a client's call breaks the author's property `answers`
 * - `rest`: a network in which all activity has ended breaks the author's property `atRest`
 * - `load`: the code cannot be started
 */
export type FlawKind =
  | 'specification'
  | 'type'
  | 'sequence'
  | 'disallow'
  | 'identity'
  | 'shadow'
  | 'simulation'
  | 'transform'
  | 'converter'
  | 'erasure'
  | 'leftover'
  | 'retry'
  | 'interleaving'
  | 'determinism'
  | 'answer'
  | 'rest'
  | 'load'

export interface CheckViolation {
  readonly kind: FlawKind
  /** One sentence that says what is wrong. */
  readonly text: string
  readonly expected?: string
  readonly actual?: string
  /** What the author can do. Set it if this violation has a more precise remedy than its kind has in `remedies.ts`. */
  readonly remedy?: string
}

/** Whether a call has returned a valid result that differs from the expected one. */
export function isWrongResult(violation: CheckViolation | undefined): boolean {
  return violation?.kind === 'sequence' || violation?.kind === 'identity'
}

/** Thrown when a generated test finds a mistake. The test ends there. */
export class ViolationError extends Error {
  constructor(readonly flaw: CheckViolation) {
    super(flaw.text)
  }
}

export function createViolationError(
  kind: FlawKind,
  text: string,
  values: Pick<CheckViolation, 'expected' | 'actual' | 'remedy'> = {}
): ViolationError {
  return new ViolationError({ kind, text, ...values })
}
