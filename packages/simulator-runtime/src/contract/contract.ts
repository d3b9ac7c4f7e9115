import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { GrpcDefinition } from './grpc-definition.js'
import type { HttpRoute } from './route-url.js'

/**
 * The three kinds of methods (§9):
 *
 * - A `query` changes nothing. It can call queries of other peers.
 * - A `command` can change the state. It is atomic, and no other command runs at the same time.
 * - A `flow` has several steps, and can wait for other peers between them. It is not atomic.
 */
export type MethodKind = 'query' | 'command' | 'flow'

/** Validates all arguments of a method together, as an array. */
export type ArgumentsSchema = StandardSchemaV1<readonly unknown[], readonly unknown[]>
/** Validates the result of a method. */
export type ResultSchema = StandardSchemaV1

/** One method of a contract. Create it with {@link query}, {@link command} or {@link flow}. */
export interface Method<
  Kind extends MethodKind = MethodKind,
  Input extends ArgumentsSchema = ArgumentsSchema,
  Output extends ResultSchema = ResultSchema
> {
  readonly kind: Kind
  readonly input: Input
  readonly output: Output
  /** If true, clients may send this method to any peer. See {@link AnyPeer}. */
  readonly anyPeer?: true
  /** Present if the method was defined as an HTTP route, for example with `get` or `post`. */
  readonly http?: HttpRoute
  /** Present if the method comes from a `.proto` file. The field `http` then contains the method's gRPC path. */
  readonly grpc?: GrpcDefinition
}

/** The third argument of {@link command} and {@link flow}, for a method that clients may send to any peer. */
export interface AnyPeer {
  /**
   * Allows clients to send the method to any peer. Each peer has its own state, so set this only if it does not matter which peer's state
   * the method changes.
   */
  readonly anyPeer: true
}

/** The public interface of one version of a class: its name and its methods. */
export interface Contract<
  Name extends string = string,
  Methods extends Readonly<Record<string, Method>> = Readonly<Record<string, Method>>
> {
  readonly name: Name
  readonly methods: Methods
}

/**
 * An entry of `calls`: a contract that the code passes to `ctx.peer`, `ctx.after` or `ctx.setTimer`. The build identifies the contract by
 * looking for a published contract that has the same methods and types. If several published contracts match, add `version` to
 * select the right one.
 */
export type DeclaredCall = Contract | { readonly contract: Contract; readonly version: number }

/** Returns the contract of an entry of `calls`. */
export function getDeclaredContract(call: DeclaredCall): Contract {
  return 'contract' in call ? call.contract : call
}

/** Defines a method that changes nothing. `input` validates the array of arguments, and `output` the result. */
export function query<Input extends ArgumentsSchema, Output extends ResultSchema>(
  input: Input,
  output: Output
): Method<'query', Input, Output> {
  return { kind: 'query', input, output }
}

/**
 * Defines a method that can change the state. Its changes and its result take effect together or not at all (R12). `input` validates the
 * array of arguments, and `output` the result.
 */
export function command<Input extends ArgumentsSchema, Output extends ResultSchema>(
  input: Input,
  output: Output
): Method<'command', Input, Output>
/** Defines a command that `client.any` may send to any peer. */
export function command<Input extends ArgumentsSchema, Output extends ResultSchema>(
  input: Input,
  output: Output,
  options: AnyPeer
): Method<'command', Input, Output> & AnyPeer
export function command(input: ArgumentsSchema, output: ResultSchema, options?: AnyPeer): Method<'command'> {
  return { ...options, kind: 'command', input, output }
}

/**
 * Defines a method with several steps. Each step calls a command or query of the same object, or any method of another peer. The flow as a
 * whole is not atomic. If the host process ends during a flow, the flow is not rerun, and the caller is told that the outcome is unknown
 * (§12).
 */
export function flow<Input extends ArgumentsSchema, Output extends ResultSchema>(
  input: Input,
  output: Output
): Method<'flow', Input, Output>
/** Defines a flow that `client.any` may send to any peer. */
export function flow<Input extends ArgumentsSchema, Output extends ResultSchema>(
  input: Input,
  output: Output,
  options: AnyPeer
): Method<'flow', Input, Output> & AnyPeer
export function flow(input: ArgumentsSchema, output: ResultSchema, options?: AnyPeer): Method<'flow'> {
  return { ...options, kind: 'flow', input, output }
}

/**
 * Defines the contract of one version of a class.
 *
 * @param name the name under which signed upgrades refer to the class. It begins with a letter, and contains letters, digits, dots, dashes
 *   and underscores.
 */
export function defineContract<const Name extends string, Methods extends Readonly<Record<string, Method>>>(
  name: Name,
  methods: Methods
): Contract<Name, Methods> {
  return { name, methods }
}

/** Narrows a validator's input or output type to an array of arguments. */
export type ArgumentsOf<T> = T extends readonly unknown[] ? T : never

/** The methods that a class needs to implement the contract. Arguments are validated before the method runs, and results afterwards. */
export type ObjectOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferOutput<C['methods'][M]['input']>>
  ) =>
    | StandardSchemaV1.InferInput<C['methods'][M]['output']>
    | Promise<StandardSchemaV1.InferInput<C['methods'][M]['output']>>
}

/**
 * The methods that a simulation object can call through `ctx.delegate`. The arguments are validated. The results are not validated again.
 */
export type DelegateOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferInput<C['methods'][M]['input']>>
  ) => Promise<StandardSchemaV1.InferInput<C['methods'][M]['output']>>
}

/** The methods that a caller on another machine can use. */
export type StubOf<C extends Contract> = {
  readonly [M in keyof C['methods']]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferInput<C['methods'][M]['input']>>
  ) => Promise<StandardSchemaV1.InferOutput<C['methods'][M]['output']>>
}

/** A contract reduced to the methods of the given kinds. */
type PartOf<C extends Contract, Kind extends MethodKind> = Contract<
  C['name'],
  {
    readonly [M in keyof C['methods'] as C['methods'][M]['kind'] extends Kind ? M : never]: C['methods'][M]
  }
>

/** The queries of a contract. */
export type QueriesOf<C extends Contract> = PartOf<C, 'query'>

/** The commands of a contract. */
export type CommandsOf<C extends Contract> = PartOf<C, 'command'>

/** The queries and commands of a contract. A flow can call them on its own object, and each call is atomic. */
export type AtomicOf<C extends Contract> = PartOf<C, 'query' | 'command'>

/** The methods that a client can call without choosing a peer: all queries, and the methods with {@link AnyPeer}. */
export type AnyPeerOf<C extends Contract> = Contract<
  C['name'],
  {
    readonly [
      M in keyof C['methods'] as C['methods'][M] extends { readonly kind: 'query' } | AnyPeer ? M : never
    ]: C['methods'][M]
  }
>

/** The methods that `ctx.after` offers. They are commands that run later, so they return no result. */
export type SendsOf<C extends Contract> = {
  readonly [M in keyof CommandsOf<C>['methods']]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferInput<C['methods'][M]['input']>>
  ) => void
}

/** The methods that `ctx.setTimer` offers. They are commands and flows that run later, so they return no result. */
export type TimersOf<C extends Contract> = {
  readonly [M in keyof PartOf<C, 'command' | 'flow'>['methods']]: (
    ...args: ArgumentsOf<StandardSchemaV1.InferInput<C['methods'][M]['input']>>
  ) => void
}
