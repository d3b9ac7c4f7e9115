// The confined process that checks topics for `checkTopics`.

import { serveConfinedCheck, type CheckSession } from '@instar/sandbox/confinement'
import type { TopicWorkerInit } from './check-topics.js'
import { runTopicCheck, type TopicsVerdict } from './topic-checker.js'

async function check(
  { modules, ...options }: TopicWorkerInit,
  { importVersion }: CheckSession<TopicsVerdict>
): Promise<TopicsVerdict> {
  const [versions, specifications]: [never[], never[]] = [[], []]
  for (const [i, url] of modules.versions.entries()) versions.push((await importVersion(i + 1, url)) as never)
  for (const url of modules.specifications) specifications.push(((await import(url)) as { default: never }).default)
  return runTopicCheck(versions, specifications, options)
}

// zod leaves a rejected promise behind if an asynchronous rule throws.
await serveConfinedCheck(check, () => true)
