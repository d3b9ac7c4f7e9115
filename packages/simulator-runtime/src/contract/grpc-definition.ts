/** One field of a protobuf message. */
export interface ProtoField {
  readonly name: string
  readonly number: number
  /** A scalar type such as `int64`, or the full name of a message or an enum. */
  readonly type: string
  /** The field's modifier, such as `repeated`, `required` or `a map with string keys`. Absent for a plain field. */
  readonly form?: string
  /**
   * The wire encoding of a nested message: `LENGTH_PREFIXED` or `DELIMITED`. Bundles built by Instar 0.3.0 lack the fields `encoding` and
   * `default`.
   */
  readonly encoding?: string
  /** The value that a program reads if the field is not set. For an enum, it is a number. */
  readonly default?: string
}

/** A protobuf message or enum, in the form that the build compares between versions. The values of an enum are listed as fields without a type. */
export interface ProtoType {
  readonly kind: 'message' | 'enum'
  readonly fields: readonly ProtoField[]
  /** Whether this is a closed enum: programs drop any number that the enum does not define. */
  readonly isClosed?: boolean
  /** The ranges of reserved numbers, including both ends. */
  readonly reserved: ReadonlyArray<readonly number[]>
}

/** The request or the response of a gRPC method: its message type, encoder and decoder. */
export interface GrpcSide {
  /** The full name of the message. */
  readonly type: string
  readonly isStream: boolean
  /** Encodes a plain object as this protobuf message. */
  readonly encode: (message: unknown) => Uint8Array
  /** Decodes this protobuf message into a plain object. Throws if the bytes are not such a message. */
  readonly decode: (bytes: Uint8Array) => unknown
}

/** The definition of a gRPC method, taken from a `.proto` file. */
export interface GrpcDefinition {
  readonly request: GrpcSide
  readonly response: GrpcSide
  /** Returns all messages and enums that the method uses, by their full names. */
  readonly types: () => Readonly<Record<string, ProtoType>>
}
