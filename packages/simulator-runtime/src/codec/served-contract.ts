import type { MethodKind } from '../contract/contract.js'

/**
 * The name of the built-in method that returns the contract this peer serves for a version. Every object has this method at every version.
 * Contracts cannot use this name.
 *
 * The HTTP gateway can pass the method and the arguments of a call. It then gets the revision that fits the call instead.
 */
export const contractMethodName = '$contract'

/** Describes the contract of one version, as a particular peer serves it. A caller can request this description before it makes a call (R8). */
export interface ServedContract {
  readonly className: string
  /** The version that the caller asked for. */
  readonly version: number
  /**
   * What serves this version: the object itself, or a simulation object. `past` means that the version is older than the running one, and
   * `future` that it is newer.
   */
  readonly role: 'object' | 'past' | 'future'
  readonly methods: readonly ServedMethod[]
}

/** One method of a contract, as a peer serves it. */
export interface ServedMethod {
  readonly name: string
  readonly kind: MethodKind
  /** Why this peer refuses every call to the method. If this field is absent, the peer may still refuse individual calls. */
  readonly disallowed?: string
}

/** A JSON Schema of draft 2020-12. */
export type JsonSchemaDocument = Readonly<Record<string, unknown>>

/** The schemas of a method's input and output over HTTP. An HTTP caller gets them in the field `schemas` of the contract. */
export type MethodSchemas = Readonly<Partial<Record<'query' | 'body' | 'result', JsonSchemaDocument>>>

const roles: readonly unknown[] = ['object', 'past', 'future'] satisfies Array<ServedContract['role']>
const kinds: readonly unknown[] = ['query', 'command', 'flow'] satisfies MethodKind[]

/** Parses a peer's response to a request for its contract. Returns `undefined` if the response is not a valid contract. */
export function parseServedContract(value: unknown): ServedContract | undefined {
  const { className, version, role, methods } = (value ?? {}) as Record<string, unknown>
  const isWhole = typeof className === 'string' && Number.isSafeInteger(version) && roles.includes(role)
  if (!isWhole || !Array.isArray(methods)) return undefined
  const parsed = methods.map((each: unknown) => parseMethod(each))
  if (parsed.includes(undefined)) return undefined
  return { className, version, role, methods: parsed } as ServedContract
}

function parseMethod(value: unknown): ServedMethod | undefined {
  const { name, kind, disallowed } = (value ?? {}) as Record<string, unknown>
  if (typeof name !== 'string' || !kinds.includes(kind)) return undefined
  if (disallowed === undefined) return { name, kind: kind as MethodKind }
  return typeof disallowed === 'string' ? { name, kind: kind as MethodKind, disallowed } : undefined
}
