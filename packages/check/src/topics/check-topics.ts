import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { formatCount, type CheckResult } from '@instar/formats'
import { runConfinedCheck, type ConfinedCheckInit } from '@instar/sandbox/confinement'
import { createScratchFolder } from '../check-upgrade.js'
import { listReadablePaths, ownPackage, toModuleUrls, type CheckModuleUrls } from '../workers/worker-history-checker.js'
import type { TopicCheckOptions, TopicsVerdict } from './topic-checker.js'

/** The input of {@link checkTopics}. */
export interface CheckTopicsInit
  extends TopicCheckOptions, Pick<ConfinedCheckInit<TopicsVerdict>, 'onRetry' | 'signal'> {
  /** The paths of the built modules of consecutive versions. */
  readonly versions: readonly string[]
  /** The paths of built specifications. Only `arguments` of `defineCalls` is used. */
  readonly specifications: readonly string[]
}

/** The first and only message to the process of a check. */
export interface TopicWorkerInit extends TopicCheckOptions {
  readonly modules: CheckModuleUrls
}

/**
 * Tests the codecs and converters of a program's topics with generated messages, in a confined process. It starts no program. If aborted,
 * throws the abort reason.
 */
export async function checkTopics(init: CheckTopicsInit): Promise<CheckResult<TopicsVerdict>> {
  const { versions, specifications, onRetry, signal, ...options } = init
  const modules = toModuleUrls(versions, specifications)
  // The generators of messages import LevelDB with the rest of the checker, and only a process with a folder may load it.
  const folder = createScratchFolder()
  try {
    return await runConfinedCheck<TopicsVerdict>({
      module: join(ownPackage, 'dist/topics/topic-worker.js'),
      package: ownPackage,
      read: listReadablePaths(modules),
      write: folder,
      request: { modules, ...options } satisfies TopicWorkerInit,
      isFailure: report => report.fault !== undefined,
      onRetry,
      signal
    })
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** Returns one sentence for each topic that the check has tried. @param versions the numbers by which the reader knows the modules */
export function describeCheckedTopics({ topics }: TopicsVerdict, versions: readonly number[]): string[] {
  return topics.map(({ topic, index, up, down }) => {
    const [old, next] = [versions[index - 1], versions[index]]
    const refused = down.example === undefined ? '' : `, and refuses the others, such as ${down.example}`
    return `${topic}: version ${next} reads ${up.held} of ${formatCount(up.sent, 'old message')}. Version ${old} reads ${down.held} of ${down.sent} new ones${refused}.`
  })
}
