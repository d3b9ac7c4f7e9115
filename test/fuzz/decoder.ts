/** A function that parses bytes from another peer, another program or a person. The fuzzer feeds it mutated inputs. */
export interface Decoder {
  readonly name: string
  /**
   * The functions that this decoder calls, in the form `package:function`. A test compares them with the functions that the packages
   * export.
   */
  readonly covers: readonly string[]
  /** Valid inputs that the fuzzer mutates at random. */
  readonly seeds: readonly Uint8Array[]
  /** Decodes the bytes as a peer does. The fuzzer measures the size of the result, because a small input must not use much memory. */
  readonly decode: (bytes: Uint8Array) => unknown
  /**
   * Adds a valid checksum or signature to a mutated input, as an attacker with the key could. Without one, the decoder would refuse the
   * input before reading its content. Returns undefined if the input cannot have a checksum or signature.
   */
  readonly seal?: (bytes: Uint8Array) => Uint8Array | undefined | Promise<Uint8Array | undefined>
  /** Whether the decoder is allowed to throw this error. The fuzzer reports all other errors. */
  readonly mayThrow?: (thrown: unknown) => boolean
  /**
   * Whether the decoder accepted the input. By default, it did if the result is an `accept` verdict, a list that contains one, or any
   * object that is not a verdict.
   */
  readonly isRead?: (result: unknown) => boolean
  /** Whether the decoder is slow. The main CI job then tries fewer inputs. */
  readonly isSlow?: boolean
  /** The maximum result size per input byte. Set this only if the default limit is too low for the decoder. */
  readonly weightPerByte?: number
}

/** Converts a string, bytes or a JSON value to a seed input for the fuzzer. */
export function toSeed(value: string | Uint8Array | object): Uint8Array {
  if (value instanceof Uint8Array) return value
  return Buffer.from(typeof value === 'string' ? value : JSON.stringify(value))
}
