/** One field of a message. */
export interface ProtoField {
  readonly name: string
  readonly number: number
  /** A scalar type such as `int64`, or the full name of a message or an enum. */
  readonly type: string
  /** Such as `repeated`, `required` or `a map with string keys`. Absent for a plain field. */
  readonly form?: string
  /** How a nested message is framed. The bundles of Instar 0.3.0 lack this field and the next one. */
  readonly encoding?: string
  /** What a program reads if the field is not set. For an enum, that is a number. */
  readonly default?: string
}

/** A message or an enum, as the build compares it. The values of an enum are fields without a type. */
export interface ProtoType {
  readonly kind: 'message' | 'enum'
  readonly fields: readonly ProtoField[]
  /** Whether programs drop a number that this enum lacks. */
  readonly isClosed?: boolean
  /** The ranges of reserved numbers, including both ends. */
  readonly reserved: ReadonlyArray<readonly number[]>
}

/** One direction of a gRPC method. */
export interface GrpcSide {
  /** The full name of the message. */
  readonly type: string
  readonly isStream: boolean
  /** Returns the bytes of a plain object. */
  readonly encode: (message: unknown) => Uint8Array
  /** Returns a plain object. Throws if the bytes are not such a message. */
  readonly decode: (bytes: Uint8Array) => unknown
}

/** What a `.proto` file says about a method. */
export interface GrpcDefinition {
  readonly request: GrpcSide
  readonly response: GrpcSide
  /** Returns all messages and enums that the method uses, by their full names. */
  readonly types: () => Readonly<Record<string, ProtoType>>
}
