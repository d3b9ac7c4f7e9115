import type { StandardSchemaV1 } from '@standard-schema/spec'
import { fingerprintTopic } from './fingerprint.js'

/** Converts between a message and its bytes, as the libraries for JSON, CBOR or protobuf do. Both functions must be synchronous. */
export interface Codec<Value = never> {
  /** Gets a valid message, before the validator's transforms. */
  encode(value: Value): Uint8Array
  /** May throw. The topic's validator checks the result. */
  decode(bytes: Uint8Array): unknown
}

/** A gossipsub topic with the type of its messages. In a contract, it is a command that takes one message. */
export interface Topic<Message extends StandardSchemaV1 = StandardSchemaV1> {
  /** The name of the topic in gossipsub. */
  readonly topic: string
  readonly message: Message
  readonly codec: Codec<StandardSchemaV1.InferInput<Message>>
  readonly revision: number
  /** A hash of the revision and of the message's fields. The service compares it with that in the release's contract. */
  readonly fingerprint: string
  readonly kind: 'command'
  readonly input: StandardSchemaV1<[StandardSchemaV1.InferInput<Message>], [StandardSchemaV1.InferOutput<Message>]>
  readonly output: StandardSchemaV1<void>
}

/**
 * Defines a topic. The application passes it to the service, and its Instar module lists it in the contract. So the peers get the codec of
 * each version with that version's code.
 *
 * @param name the name of the topic in gossipsub, with up to 100 visible ASCII characters. It stays the same in all versions
 * @param message validates a decoded message
 * @param options raise `revision`, whose default is 1, if the encoding or the meaning of the messages changes, but their type does not
 * @throws TypeError if an argument is not valid
 */
export function topic<Message extends StandardSchemaV1>(
  name: string,
  message: Message,
  codec: Codec<StandardSchemaV1.InferInput<Message>>,
  { revision = 1 }: { readonly revision?: number } = {}
): Topic<Message> {
  assertValidTopic(name, message, codec, revision)
  const input = createValidator(args => {
    const result = message['~standard'].validate((args as unknown[])[0])
    return result instanceof Promise ? result.then(toArguments) : toArguments(result)
  })
  const output = createValidator(() => ({ value: undefined }))
  let fingerprint: string | undefined
  return {
    topic: name,
    message,
    codec,
    revision,
    // A recursive type may refer to a validator that does not exist yet.
    get fingerprint() {
      return (fingerprint ??= fingerprintTopic(message, revision))
    },
    kind: 'command',
    input,
    output
  } as Topic<Message>
}

function assertValidTopic(name: unknown, message: unknown, codec: Partial<Codec> | undefined, revision: number): void {
  if (typeof name !== 'string' || !/^[!-~]{1,100}$/.test(name))
    throw new TypeError(`The topic ${JSON.stringify(name)} needs a name of 1 to 100 visible ASCII characters.`)
  if (!('~standard' in Object(message)))
    throw new TypeError(`The topic ${name} needs a validator as its second argument, such as z.object({ … }).`)
  if (typeof codec?.encode !== 'function' || typeof codec.decode !== 'function')
    throw new TypeError(`The topic ${name} needs a codec as its third argument: { encode, decode }.`)
  if (!Number.isSafeInteger(revision) || revision < 1)
    throw new TypeError(`The topic ${name} has the revision ${revision}: use a whole number from 1 up.`)
}

function createValidator(validate: StandardSchemaV1.Props['validate']): StandardSchemaV1 {
  return { '~standard': { version: 1, vendor: 'instar', validate } }
}

function toArguments(result: StandardSchemaV1.Result<unknown>): StandardSchemaV1.Result<unknown> {
  return result.issues === undefined ? { value: [result.value] } : result
}
