// Converts the messages of topics between two contracts, for the peer's converter process and for the check. Authors do not use this entry point.
//
// A conversion runs the upgrade's simulation object, with a delegate that only records the message that it gets. So `changes`, `translate`
// and hand-written methods convert topics as they convert routes.

import { messageOf } from '@instar/formats'
import type { Contract } from './contract/contract.js'
import { findTopic, type TopicMethod } from './contract/topic.js'
import type { ClassDefinition } from './definition/define-class.js'
import type { UpgradeDefinition } from './definition/define-upgrade.js'
import { deriveExtension } from './definition/derive/derive.js'
import { formatFirstIssue } from './definition/derive/values.js'
import type { SimulationDefinition } from './definition/simulation.js'

export { findTopic, isTopic, listCallableMethods, listTopics, type TopicMethod } from './contract/topic.js'

/** The converted message, or the code of the call error that says why there is none. */
export type MessageConversion =
  | { readonly encoded: Uint8Array }
  | { readonly code: 'InvalidInput' | 'Disallowed' | 'OutOfContract'; readonly reason: string }

/** Converts an encoded message of a topic into the other contract's encoding. Never rejects. */
export type MessageConverter = (topic: string, encoded: Uint8Array) => Promise<MessageConversion>

/** The two contracts of an upgrade, and the simulation objects between them. */
export type ContractChange = Pick<UpgradeDefinition, 'from' | 'past' | 'future'> & {
  readonly to: Pick<ClassDefinition, 'contract'>
}

/** Returns the contract that a bundle's default export serves. */
export function contractOfDefinition(definition: ClassDefinition | UpgradeDefinition): Contract {
  return (definition.instar === 'class' ? definition : definition.to).contract
}

/** Derives the change between a contract and one that only adds to it. */
export function deriveContractChange(from: Contract, contract: Contract): ContractChange {
  return { from, to: { contract }, ...deriveExtension(from, contract) }
}

/** Returns the converter from the old contract to the new one (`up`), or the reverse. */
export function createMessageConverter(change: ContractChange, direction: 'up' | 'down'): MessageConverter {
  const { from, to, past, future } = change
  const [source, target, simulation] = direction === 'up' ? [from, to.contract, past] : [to.contract, from, future]
  return async (topic, encoded) => {
    const [[name, own] = [], [, other] = []] = [findTopic(source, topic), findTopic(target, topic)]
    if (name === undefined || own === undefined)
      return { code: 'InvalidInput', reason: `the message names a contract without the topic ${topic}` }
    const disallowed = simulation?.disallow[name]
    if (other === undefined || simulation === undefined || disallowed !== undefined)
      return { code: 'Disallowed', reason: disallowed ?? `an upgrade does not convert the topic ${topic}` }
    let args: readonly unknown[]
    try {
      const result = await (simulation.inputs?.get(name) ?? own.input['~standard']).validate([
        own.codec.decode(encoded)
      ])
      if (result.issues) throw new Error(formatFirstIssue(result.issues))
      args = result.value as readonly unknown[]
    } catch (thrown) {
      return { code: 'InvalidInput', reason: `the message is not valid (${messageOf(thrown)})` }
    }
    return convertMessage(simulation, name, args, target, other).catch((thrown: unknown) =>
      (thrown as { readonly instar?: unknown } | null | undefined)?.instar === 'disallowed'
        ? { code: 'Disallowed', reason: messageOf(thrown) }
        : { code: 'OutOfContract', reason: `the upgrade's converter has failed: ${messageOf(thrown)}` }
    )
  }
}

async function convertMessage(
  { implementation }: SimulationDefinition,
  name: string,
  args: readonly unknown[],
  target: Contract,
  topic: TopicMethod
): Promise<MessageConversion> {
  const messages: unknown[] = []
  const delegate: Record<string, (message: unknown) => Promise<void>> = {}
  for (const [called, method] of Object.entries(target.methods))
    delegate[called] = message => {
      if (method !== topic) throw new TypeError(`it calls ${called}, but it may only pass the message to its topic`)
      messages.push(message)
      return Promise.resolve()
    }
  const simulation = new implementation({ delegate } as never) as Record<string, (...args: unknown[]) => unknown>
  await simulation[name]?.(...args)
  if (messages.length !== 1)
    throw new TypeError(`it passes on ${messages.length} messages, but it must pass on one, or throw Disallowed`)
  const { issues } = await topic.message['~standard'].validate(messages[0])
  if (issues !== undefined) throw new TypeError(`its message is not valid (${formatFirstIssue(issues)})`)
  return { encoded: topic.codec.encode(messages[0]) }
}
