// Validates the messages that a node receives, and those that it sends.

import { isDeepStrictEqual } from 'node:util'
import { MessageRefusedError, toRefusal } from './refusal.js'
import type { Topic } from './topic.js'

/** Returns the validator's output for an encoded message. @throws MessageRefusedError InvalidInput */
export async function decodeMessage(topic: Topic, encoded: Uint8Array): Promise<unknown> {
  try {
    return await validateMessage(topic, topic.codec.decode(encoded))
  } catch (thrown) {
    throw toRefusal('InvalidInput', 'the message cannot be decoded', thrown)
  }
}

/**
 * Returns the value that the codec must encode: the validator's input, without the fields that the validator drops. A caller may pass a
 * whole record of its store, whose other fields must stay private.
 *
 * @throws MessageRefusedError InvalidInput
 */
export async function validateOwnMessage(topic: Topic, input: unknown): Promise<unknown> {
  const output = await validateMessage(topic, input)
  const kept = omitDroppedFields(input, output)
  if (kept === input) return input
  // A field that the output lacks can also be the source of a transform. Then the receivers need it.
  const result = await topic.message['~standard'].validate(kept)
  return result.issues === undefined && isDeepStrictEqual(result.value, output) ? kept : input
}

async function validateMessage({ message }: Topic, value: unknown): Promise<unknown> {
  const result = await message['~standard'].validate(value)
  if (result.issues === undefined) return result.value
  const { path = [], message: problem } = result.issues[0] ?? { message: 'invalid' }
  const field = Array.from(path, part => String(typeof part === 'object' ? part.key : part)).join('.')
  throw new MessageRefusedError(
    'InvalidInput',
    `the message is not valid (${field === '' ? '' : `${field}: `}${problem})`
  )
}

/** Returns `input` itself if `output` has all its fields, at every depth. */
function omitDroppedFields(input: unknown, output: unknown): unknown {
  if (input === output || typeof input !== 'object' || input === null) return input
  if (Array.isArray(input)) {
    if (!Array.isArray(output)) return input
    const items = input.map((each, i) => omitDroppedFields(each, output[i]))
    return items.every((each, i) => each === input[i]) ? input : items
  }
  if (!isPlainObject(output)) return input
  const fields = input as Readonly<Record<string, unknown>>
  const kept = Object.keys(output)
    .filter(name => name in fields)
    .map(name => [name, omitDroppedFields(fields[name], output[name])] as const)
  const isComplete = isPlainObject(input) && kept.length === Object.keys(input).length
  return isComplete && kept.every(([name, each]) => each === fields[name]) ? input : Object.fromEntries(kept)
}

function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}
