import type { AtomicOf, Contract, StubOf } from '@instar/simulator-runtime'
import type { TestBrowser } from '@instar/simulator-runtime/testing'
import type { SpecifiedArguments, SpecifiedAssumptions } from './specification.js'

/** Describes how clients call one contract. */
export interface CallsInit<C extends Contract> {
  /**
   * Makes the first calls of each generated test, such as a login. The function must make the same calls each time. The random calls that
   * follow, at any version, reuse values from the first calls, such as a token. The random calls also send the cookies and other headers
   * that `browser` has collected.
   */
  readonly opening?: (service: StubOf<AtomicOf<C>>, browser: TestBrowser) => Promise<unknown>
  /** Functions that generate arguments. Each method's function also applies to later versions, until a version changes the method's arguments. */
  readonly arguments?: SpecifiedArguments<C, C>
  /**
   * Filters that exclude calls which are valid, but which no real caller makes. Each method's filter also applies to later versions, until
   * a version changes the method's arguments.
   */
  readonly assume?: SpecifiedAssumptions<C>
}

/** The result of {@link defineCalls}. */
export interface CallsSpecification extends CallsInit<Contract> {
  readonly instar: 'calls'
  readonly contract: Contract
}

/**
 * Describes how the check calls a contract. Make the result the default export of a specification file, or pass it to `checkUpgrade` in
 * `specifications`.
 */
export function defineCalls<C extends Contract>(contract: C, init: CallsInit<C>): CallsSpecification {
  // The cast is safe, because the functions only get stubs and arguments of this contract.
  return { ...(init as unknown as CallsInit<Contract>), instar: 'calls', contract }
}
