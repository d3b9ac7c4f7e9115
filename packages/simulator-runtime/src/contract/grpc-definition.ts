/** One field of a message. */
export interface ProtoField {
  readonly name: string
  readonly number: number
  /** A scalar type such as `int64`, or the full name of a message or an enum. */
  readonly type: string
  /** Such as `repeated`, `required` or `a map with string keys`. Absent for a plain field. */
  readonly form?: string
}

/** A message or an enum, as the build compares it. The values of an enum are fields without a type. */
export interface ProtoType {
  readonly kind: 'message' | 'enum'
  readonly fields: readonly ProtoField[]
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
