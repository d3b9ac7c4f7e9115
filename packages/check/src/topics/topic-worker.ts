// The confined process that checks topics for `checkTopics`.

import { once } from 'node:events'
import { describeFailureOfConfinedCode, lockDown } from '@instar/sandbox/confinement'
import type { TopicWorkerInit } from './check-topics.js'
import { runTopicCheck, type TopicsVerdict } from './topic-checker.js'

const attempts = lockDown()
// Exit explicitly, because timers of the modules could keep this process alive.
const end = (verdict: TopicsVerdict): void => void process.send?.(verdict, () => process.exit())
const fail = (thrown: unknown): void => end({ topics: [], obstacle: describeFailureOfConfinedCode(thrown, attempts) })
process.once('disconnect', () => process.exit()).once('uncaughtException', fail)
// zod leaves a rejected promise behind if an asynchronous rule throws.
process.on('unhandledRejection', () => undefined)

const [{ modules, ...options }] = (await once(process, 'message')) as [TopicWorkerInit]
const load = (addresses: readonly string[]): Promise<never[]> =>
  Promise.all(addresses.map(async each => ((await import(each)) as { default: never }).default))

await Promise.all([load(modules.versions), load(modules.specifications)])
  .then(([versions, specifications]) => runTopicCheck(versions, specifications, options))
  .then(end, fail)
