// The process that converts the messages of topics for `MessageConverterPool`. It handles one request at a time, so the peer knows which
// message has made it hang or exit.

import { pathToFileURL } from 'node:url'
import { messageOf, type MessageConversionStep } from '@instar/formats'
import type { ClassDefinition, UpgradeDefinition } from '@instar/simulator-runtime'
import {
  contractOfDefinition,
  createMessageConverter,
  deriveContractChange,
  type MessageConverter
} from '@instar/simulator-runtime/topics'
import type { ConversionRequest, ConversionResult } from './topics/converter-pool.js'

type Definition = ClassDefinition | UpgradeDefinition

const converters = new Map<string, MessageConverter>()
const load = async (path: string) => ((await import(pathToFileURL(path).href)) as { default: Definition }).default

async function loadConverter(step: MessageConversionStep<string>): Promise<MessageConverter> {
  const { module, extended, index, direction } = step
  const definition = await load(module)
  if (extended !== undefined) {
    const change = deriveContractChange(contractOfDefinition(await load(extended)), contractOfDefinition(definition))
    return createMessageConverter(change, direction)
  }
  const own = definition.instar === 'class' ? definition : definition.to
  return createMessageConverter(
    (index === undefined ? definition : own.simulations?.[index]) as UpgradeDefinition,
    direction
  )
}

async function convert({ steps, topic, message }: ConversionRequest): Promise<ConversionResult> {
  // Copy the bytes out of Node's shared pool, because some codecs read the whole underlying buffer.
  let encoded: Uint8Array = new Uint8Array(Buffer.from(message, 'base64'))
  for (const step of steps) {
    const key = `${step.direction} ${step.module} ${step.index} ${step.extended}`
    const converter = converters.get(key) ?? (await loadConverter(step))
    converters.set(key, converter)
    const result = await converter(topic, encoded)
    if ('code' in result) return result
    encoded = result.encoded
  }
  return { message: Buffer.from(encoded).toString('base64') }
}

let previous = Promise.resolve()
process.on('message', (request: ConversionRequest) => {
  previous = previous.then(async () => {
    const result = await convert(request).catch((thrown: unknown): ConversionResult => ({
      code: 'OutOfContract',
      reason: `the upgrade's code cannot be loaded: ${messageOf(thrown)}`
    }))
    process.send?.({ id: request.id, result })
  })
})
// Exit explicitly, because the modules may have started timers.
process.once('disconnect', () => process.exit())
// zod leaves a rejected promise behind if an asynchronous rule throws.
process.on('unhandledRejection', () => undefined)
