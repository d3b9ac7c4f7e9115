import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, Method } from './contract.js'

/** A method that `topic` of `@instar/topics` has created. Its only argument is a message, which other nodes broadcast. No caller can call it. */
export interface TopicMethod extends Method<'command'> {
  /** The name of the topic in gossipsub. */
  readonly topic: string
  readonly message: StandardSchemaV1
  readonly codec: {
    /** Returns the bytes of a valid message. */
    encode(value: unknown): Uint8Array
    /** May throw, or return an invalid message. */
    decode(bytes: Uint8Array): unknown
  }
  readonly revision: number
  /** A hash by which the application recognises that its own copy of the topic is the released one. */
  readonly fingerprint: string
}

/** Whether a method of a contract is a topic. */
export function isTopic(method: Method | undefined): method is TopicMethod {
  return method !== undefined && 'topic' in method
}

/** Returns the topics of a contract, each with the name of its method. */
export function listTopics({ methods }: Contract): Array<[name: string, topic: TopicMethod]> {
  return Object.entries(methods).filter((entry): entry is [string, TopicMethod] => isTopic(entry[1]))
}

/** Returns the methods of a contract that callers can call, each with its name. */
export function listCallableMethods({ methods }: Contract): Array<[name: string, method: Method]> {
  return Object.entries(methods).filter(([, method]) => !isTopic(method))
}

/** Finds a topic by its name in gossipsub. */
export function findTopic(contract: Contract, topic: string): [name: string, topic: TopicMethod] | undefined {
  return listTopics(contract).find(([, each]) => each.topic === topic)
}
