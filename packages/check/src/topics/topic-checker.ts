// Sends generated messages through the code that a peer runs for them: the sender's codec, the upgrade's converter, and the receiver's
// codec and validator. The rules are:
//
// - The new codec keeps each valid message. A fault of the old codec must not block its repair.
// - The new version reads every old message, unless a hand-written method refuses it. No later version could read it instead.
// - The old version may refuse a new message, but no converter fails.

import { messageOf } from '@instar/formats'
import { noteProgress } from '@instar/sandbox/confinement'
import type { ClassDefinition, Contract, UpgradeDefinition } from '@instar/simulator-runtime'
import { createSeededRandom } from '@instar/simulator-runtime/internal'
import { findPathOfLostValue, formatFirstIssue } from '@instar/simulator-runtime/shapes'
import {
  contractOfDefinition,
  createMessageConverter,
  deriveContractChange,
  findTopic,
  listTopics,
  type MessageConverter,
  type TopicMethod
} from '@instar/simulator-runtime/topics'
import * as fc from 'fast-check'
import { acceptsArguments, createArgumentGenerators, type ArgumentsByMethod } from '../arguments/call-pools.js'
import { createEdgeCaseMutator, findValidatorLimits } from '../arguments/edge-cases.js'
import type { CallsSpecification } from '../calls-specification.js'
import { formatValueInFull, formatValueShort } from '../plain-values.js'
import { haveSameContractTypes } from '../versions.js'
import { sampleArbitrary } from '../arguments/sample-arbitrary.js'

/** Decides which messages a check of topics generates, and how they are converted. */
export interface TopicCheckOptions {
  /** The same seed generates the same messages. */
  readonly seed: number
  /** How many messages are generated for each topic and version. Duplicates are tried only once. */
  readonly messages: number
  /** Set if the second module is released as a patch or an extension, so that any upgrade code in it does not run. */
  readonly keepsContract?: boolean
}

/** The result of a check of topics. */
export interface TopicsVerdict {
  readonly topics: readonly CheckedTopic[]
  /** The first broken rule. */
  readonly fault?: { readonly text: string; readonly remedy: string }
  /** The topics for which no message of the old version can be generated. */
  readonly unreached?: readonly string[]
}

interface CheckedTopic extends Record<Direction, Deliveries> {
  readonly topic: string
  /** The position of the newer module in the list of versions. */
  readonly index: number
}

interface Deliveries {
  readonly sent: number
  readonly held: number
  /** A refused message. */
  readonly example?: string
}

type Direction = 'up' | 'down'
type Definition = ClassDefinition | UpgradeDefinition

interface Side {
  readonly label: 'old' | 'new'
  readonly topic: TopicMethod
  readonly messages: readonly unknown[]
}

class TopicFault extends Error {
  readonly remedy: string

  constructor(text: string, remedy: string) {
    super(text)
    this.remedy = remedy
  }
}

/** Checks each topic that two consecutive versions share. @throws TypeError if the new messages of a topic cannot be generated */
export async function runTopicCheck(
  versions: readonly Definition[],
  specifications: ReadonlyArray<{ readonly instar: string } | undefined>,
  options: TopicCheckOptions
): Promise<TopicsVerdict> {
  const calls = specifications.filter((each): each is CallsSpecification => each?.instar === 'calls')
  const [topics, unreached]: [CheckedTopic[], string[]] = [[], []]
  try {
    for (let index = 1; index < versions.length; index++) {
      const [old, next] = versions.slice(index - 1, index + 1) as [Definition, Definition]
      for (const [, { topic }] of listTopics(contractOfDefinition(next))) {
        if (findTopic(contractOfDefinition(old), topic) === undefined) continue
        const deliveries = await checkTopic(topic, old, next, calls, { ...options, index })
        if (deliveries === undefined) unreached.push(topic)
        else topics.push({ topic, index, ...deliveries })
      }
    }
    return { topics, ...(unreached.length > 0 && { unreached }) }
  } catch (thrown) {
    if (!(thrown instanceof TopicFault)) throw thrown
    return { topics, fault: { text: thrown.message, remedy: thrown.remedy } }
  }
}

/** The options for one upgrade. `index` is the position of the newer module, and so the number of the older version. */
type UpgradeOptions = TopicCheckOptions & { readonly index: number }

/** Returns undefined if the old version has no message to compare with. */
async function checkTopic(
  topic: string,
  oldDefinition: Definition,
  definition: Definition,
  calls: readonly CallsSpecification[],
  options: UpgradeOptions
): Promise<Record<Direction, Deliveries> | undefined> {
  const [from, to] = [contractOfDefinition(oldDefinition), contractOfDefinition(definition)]
  const old = await prepareSide('old', from, topic, calls, options)
  if (old.messages.length === 0) return undefined
  const next = await prepareSide('new', to, topic, calls, options)
  if (next.messages.length === 0)
    throw new TypeError(
      `No generated message fits the topic ${topic}. Provide some with defineCalls: arguments: { ${findTopic(to, topic)?.[0]}: fc => fc.tuple(…) }.`
    )
  const isUpgrade = definition.instar === 'upgrade' && definition.past !== undefined && options.keepsContract !== true
  if (!isUpgrade) {
    // A new node reads the old bytes as they are. Only the comparison of the validators can tell whether it has become stricter on purpose.
    const up = await deliver(old, next, (_, encoded) => Promise.resolve({ encoded }), 'mayBeInvalid')
    return { up, down: await deliver(next, old, createMessageConverter(deriveContractChange(from, to), 'down')) }
  }
  const [name = ''] = findTopic(definition.from, topic) ?? []
  const isDerived = definition.derivation?.methods.some(each => each.old === name && !each.byHand.past) === true
  const up = await deliver(old, next, createMessageConverter(definition, 'up'), isDerived ? 'all' : 'mayRefuse')
  return { up, down: await deliver(next, old, createMessageConverter(definition, 'down')) }
}

/** Generates the messages of one version, and checks that a new codec keeps them. */
async function prepareSide(
  label: Side['label'],
  contract: Contract,
  topicName: string,
  calls: readonly CallsSpecification[],
  { seed, messages: count, index }: UpgradeOptions
): Promise<Side> {
  const noteStep = (): void => noteProgress(label === 'old' ? index : index + 1, topicName)
  noteStep()
  const [name, topic] = findTopic(contract, topicName) as [string, TopicMethod]
  const alone = (each: Contract): Contract => ({ ...contract, methods: { [name]: each.methods[name] ?? topic } })
  const given = calls.findLast(
    each => name in each.contract.methods && haveSameContractTypes(alone(each.contract), alone(contract))
  )
  // Generate from the validator of the message, because only that one can describe its values.
  const arbitrary =
    (given?.arguments as ArgumentsByMethod | undefined)?.[name]?.(fc) ??
    createArgumentGenerators(
      { ...contract, methods: { [name]: { ...topic, input: topic.message as never } } },
      {},
      true
    )
      .get(name)
      ?.map(message => [message])
  const accepts = (args: readonly unknown[]): boolean => {
    noteStep()
    return acceptsArguments(topic, args)
  }
  const plain = arbitrary ? sampleArbitrary<readonly unknown[]>(arbitrary, count, seed).filter(accepts) : []
  for (const [message] of label === 'new' ? plain : []) {
    noteStep()
    const loss = await findCodecLoss(topic, message)
    if (loss !== undefined)
      throw new TopicFault(
        `the ${label} codec of ${topicName} ${loss}, for the message ${formatValueShort(message)}`,
        'Make the codec carry each field of the validator, or make the validator refuse such messages.'
      )
  }
  const limits = findValidatorLimits(plain.slice(0, 5).map(args => ({ args, accepts })))
  const random = createSeededRandom(seed)
  const mutated = plain.map((args, turn) =>
    turn % 2 === 0 ? args : createEdgeCaseMutator(turn >> 1, limits, random)(args, accepts)
  )
  const messages = []
  // Skip an edge case that the sender's codec cannot carry, such as half a surrogate pair. It never reaches a receiver in that form.
  for (const [message] of new Map(mutated.map(args => [formatValueInFull(args), args])).values()) {
    noteStep()
    if ((await findCodecLoss(topic, message)) === undefined) messages.push(message)
  }
  noteProgress()
  return { label, topic, messages }
}

async function findCodecLoss(topic: TopicMethod, message: unknown): Promise<string | undefined> {
  try {
    const decoded = topic.codec.decode(topic.codec.encode(message))
    const { issues } = await topic.message['~standard'].validate(decoded)
    if (issues !== undefined) return `returns an invalid value (${formatFirstIssue(issues)})`
    const lost = findPathOfLostValue(message, decoded)
    return lost === undefined ? undefined : `loses the value of message${lost}`
  } catch (thrown) {
    return `throws "${messageOf(thrown)}"`
  }
}

async function deliver(
  sender: Side,
  receiver: Side,
  convert: MessageConverter,
  expected: 'all' | 'mayRefuse' | 'mayBeInvalid' = 'mayRefuse'
): Promise<Deliveries> {
  const { topic, codec } = sender.topic
  const refused: string[] = []
  for (const message of sender.messages) {
    noteProgress()
    const shown = formatValueShort(message)
    const result = await convert(topic, codec.encode(message))
    const reason = 'code' in result ? result.reason : await findReadingError(receiver.topic, result.encoded)
    if (reason === undefined) continue
    const isRefusal = 'code' in result && result.code === 'Disallowed'
    if (expected === 'mayBeInvalid' || (isRefusal && expected === 'mayRefuse')) refused.push(shown)
    else
      throw new TopicFault(
        `the ${receiver.label} version cannot read the ${sender.label} message ${shown} of ${topic}, because ${reason}`,
        isRefusal
          ? 'Signed entries are never rewritten, so the new version would lose it for good. Correct `up` and `down`, or declare the loss with `loses` in the change.'
          : 'Correct the converter or the codec. To refuse such a message on purpose, throw Disallowed.'
      )
  }
  const [example] = refused.toSorted((a, b) => a.length - b.length)
  const sent = sender.messages.length
  return { sent, held: sent - refused.length, ...(example !== undefined && { example }) }
}

async function findReadingError({ codec, message }: TopicMethod, encoded: Uint8Array): Promise<string | undefined> {
  try {
    const { issues } = await message['~standard'].validate(codec.decode(encoded))
    return issues && `its validator refuses the decoded message (${formatFirstIssue(issues)})`
  } catch (thrown) {
    return `its codec throws "${messageOf(thrown)}"`
  }
}
