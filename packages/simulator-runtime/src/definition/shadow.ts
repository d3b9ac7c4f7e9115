import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { ArgumentsOf, CommandsOf, Contract, DelegateOf, QueriesOf } from '../contract/contract.js'

/** The names of a contract's commands. */
export type CommandNames<C extends Contract> = keyof CommandsOf<C>['methods'] & string

type ResultOf<C extends Contract, M extends keyof C['methods']> = StandardSchemaV1.InferInput<C['methods'][M]['output']>

/**
 * The argument of a shadow method `$m`, which mirrors the other version's command `m` (§7). It describes the command that has just run. Use
 * `before` and `after` to query the other version as it was before and after the command.
 */
export interface Shadowed<Delegate extends Contract, M extends CommandNames<Delegate>> {
  /** The validated arguments of the command. */
  readonly args: ArgumentsOf<StandardSchemaV1.InferOutput<Delegate['methods'][M]['input']>>
  readonly result: ResultOf<Delegate, M>
  /** The URL, if a redirect has ended the command after a write. The command then has no result, so `result` is undefined. */
  readonly location?: string | undefined
  readonly before: DelegateOf<QueriesOf<Delegate>>
  readonly after: DelegateOf<QueriesOf<Delegate>>
}

/**
 * A command that has the same effect as the work that a shadow method (`$m`) has done. The shadow method returns it, so that the next
 * version can mirror it in turn. The command itself is never executed. Create it with {@link callsOf}.
 */
export interface EquivalentCall<C extends Contract = Contract> {
  readonly contract: C
  readonly method: string
  readonly args: readonly unknown[]
  readonly result: unknown
}

/**
 * A shadow method (`$m`) returns `opaque` if it cannot describe its effect as calls to its own version. Versions that are further from the
 * running version need those calls to mirror the command. If such a version has its own state, that state would become stale, so the peer
 * stops serving the version.
 */
export const opaque = 'opaque' as const

/**
 * The result of a shadow method. The result translates that command into calls of the shadow method's own version that have the same
 * effect. One call is typical. An empty list means that nothing changed.
 */
export type ShadowAnswer<Serves extends Contract> = ReadonlyArray<EquivalentCall<Serves>> | typeof opaque

/** The shadow methods that a class needs to mirror the other version: one for every command, for example `$insert` for `insert`. */
export type ShadowsOf<Delegate extends Contract, Serves extends Contract> = {
  readonly [M in CommandNames<Delegate> as `$${M}`]: (
    call: Shadowed<Delegate, M>
  ) => ShadowAnswer<Serves> | Promise<ShadowAnswer<Serves>>
}

/** Causes a type error if a class has a shadow method `$m`, but the other version has no command `m`. */
export type NoOtherShadows<Instance, Delegate extends Contract> = {
  readonly [
    K in keyof Instance as K extends `$${infer M}` ? (M extends CommandNames<Delegate> ? never : K) : never
  ]: never
}

/** One function for every command of a contract. {@link callsOf} returns them. */
export type CallsOf<C extends Contract> = {
  readonly [M in CommandNames<C>]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferInput<C['methods'][M]['input']>>
  ) => undefined extends ResultOf<C, M>
    ? EquivalentCall<C>
    : {
        /** Adds the result that the call would return if it were executed. */
        answering(result: ResultOf<C, M>): EquivalentCall<C>
      }
}

/**
 * Returns builders for the calls that a shadow method (`$m`) returns. Example: `calls.insertColor(1, 'blue')`. If the command has a result,
 * add it: `calls.take(1).answering('apple')`.
 */
export function callsOf<C extends Contract>(contract: C): CallsOf<C> {
  const calls: Record<string, unknown> = {}
  for (const method of Object.keys(contract.methods)) {
    calls[method] = (...args: unknown[]) => {
      const call: EquivalentCall<C> = { contract, method, args, result: undefined }
      return { ...call, answering: (result: unknown): EquivalentCall<C> => ({ ...call, result }) }
    }
  }
  return calls as CallsOf<C>
}
