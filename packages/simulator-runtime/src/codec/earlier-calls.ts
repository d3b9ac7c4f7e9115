// A stored call keeps the forms that it had before its conversions. An operator can restore an older state, and the code that could convert
// the call back is then not loaded, or even halted (§9).

/** A timer's or a queued call's method and arguments in an earlier contract. */
export interface EarlierCall {
  readonly revision: number
  readonly method: string
  readonly args: Uint8Array
  /** The class and the contract that a queued call has named. */
  readonly className?: string | undefined
  readonly contractId?: string | undefined
}

/** A timer can outlive many upgrades, but a peer keeps only its most recent states. */
const earlierCallsMax = 8

/** Adds a form to a list, which is sorted from oldest to newest. */
export function addEarlierCall(earlier: readonly EarlierCall[] | undefined, call: EarlierCall): EarlierCall[] {
  return [...listCallsBefore(earlier, call.revision), call].slice(-earlierCallsMax)
}

export function listCallsBefore(earlier: readonly EarlierCall[] | undefined, revision: number): EarlierCall[] {
  return (earlier ?? []).filter(each => each.revision < revision)
}

/** Returns the newest form whose contract is not newer than `revision`. */
export function findEarlierCall(
  earlier: readonly EarlierCall[] | undefined,
  revision: number
): EarlierCall | undefined {
  return earlier?.findLast(each => each.revision <= revision)
}

/** Returns the forms as one field of a record. */
export function encodeEarlierCalls(earlier: readonly EarlierCall[]): unknown[] {
  return earlier.map(({ revision, method, args, className, contractId }) => [
    revision,
    method,
    args,
    className,
    contractId
  ])
}

/** Reads that field. A form that this release cannot read is left out. */
export function decodeEarlierCalls(field: unknown[]): EarlierCall[] {
  return field.flatMap(each => {
    const [revision, method, args, className, contractId] = Array.isArray(each) ? (each as unknown[]) : []
    const isValid =
      typeof revision === 'number' &&
      args instanceof Uint8Array &&
      [method, className ?? '', contractId ?? ''].every(text => typeof text === 'string')
    return isValid ? [{ revision, method, args, className, contractId } as EarlierCall] : []
  })
}
