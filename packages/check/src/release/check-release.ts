import { mkdir, rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { forkConfined } from '@instar/sandbox/confinement'
import pLimit from 'p-limit'
import { createScratchFolder } from '../check-upgrade.js'
import { listReadablePaths, ownPackage, toModuleUrls, type CheckModuleUrls } from '../workers/worker-history-checker.js'
import type { ReleaseTerms, ReleaseVerdict } from './release-checker.js'

/** The number of histories in the check of a release. */
export const releaseHistoryCount = 16
/** A slow class gets fewer histories. That keeps its release quick, and leaves time to confirm and shrink a fault. */
const searchMs = 4000

/** The upgrade of one class from one version. */
export interface ReleaseUnderCheck {
  /** The paths of the built modules of the running version and of the release. Either can be a class or an upgrade. */
  readonly modules: readonly [string, string]
  /** The paths of built specifications. */
  readonly specifications: readonly string[]
  readonly terms: ReleaseTerms
}

interface CheckReleaseInit {
  /** After this many milliseconds, all processes are killed, and each verdict stays as it is. */
  readonly timeMs: number
  /** Receives the total number of finished histories. */
  readonly onProgress?: (histories: number) => void
  readonly signal?: AbortSignal
}

/** The first and only message to the process of a check. */
export interface ReleaseWorkerInit {
  readonly modules: CheckModuleUrls
  readonly terms: ReleaseTerms
  readonly histories: number
  readonly searchMs: number
  readonly folder: string
}

/**
 * Runs the short check of a release, with one confined process for each upgrade. The upgrades share the time. Returns their verdicts in the
 * same order. Code that hangs or cannot be checked gets a verdict with an `obstacle`. If aborted, throws the abort reason.
 */
export async function checkRelease(
  upgrades: readonly ReleaseUnderCheck[],
  { timeMs, onProgress, signal }: CheckReleaseInit
): Promise<ReleaseVerdict[]> {
  const endMs = performance.now() + timeMs
  const limit = pLimit(availableParallelism())
  const counts = upgrades.map(() => 0)
  const folder = createScratchFolder()
  try {
    const verdicts = await limit.map(upgrades, (upgrade, i) =>
      checkInProcess(upgrade, join(folder, String(i)), {
        timeMs: (endMs - performance.now()) / Math.ceil((upgrades.length - i) / limit.concurrency),
        onProgress(histories) {
          counts[i] = histories
          onProgress?.(counts.reduce((sum, each) => sum + each))
        },
        ...(signal && { signal })
      })
    )
    signal?.throwIfAborted()
    return verdicts
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

async function checkInProcess(
  { terms, ...paths }: ReleaseUnderCheck,
  folder: string,
  { timeMs, onProgress, signal }: CheckReleaseInit
): Promise<ReleaseVerdict> {
  const outOfTime = { histories: 0, obstacle: 'the time ran out before the first history had ended' }
  if (timeMs <= 0 || signal?.aborted === true) return outOfTime
  const timeout = AbortSignal.timeout(Math.ceil(timeMs))
  const modules = toModuleUrls(paths.modules, paths.specifications)
  let verdict: ReleaseVerdict = { histories: 0 }
  await mkdir(folder)
  const worker = forkConfined({
    module: join(ownPackage, 'dist/release/release-worker.js'),
    package: ownPackage,
    read: listReadablePaths(modules),
    write: folder,
    onMessage(message) {
      verdict = message as ReleaseVerdict
      onProgress?.(verdict.histories)
    }
  })
  const kill = (): void => void worker.process.kill('SIGKILL')
  for (const each of [timeout, signal]) each?.addEventListener('abort', kill, { once: true })
  // Ignore a failed send. If the process has already exited, `ended` gives the reason.
  worker.process.send(
    { modules, terms, histories: releaseHistoryCount, searchMs, folder } satisfies ReleaseWorkerInit,
    () => undefined
  )
  const how = await worker.ended
  const { histories, fault, obstacle } = verdict
  if ((fault ?? obstacle) !== undefined) return verdict
  if (timeout.aborted) return histories === 0 ? outOfTime : verdict
  return histories > 0 && worker.process.exitCode === 0 ? verdict : { ...verdict, obstacle: how }
}
