import { rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import type { CheckResult } from '@instar/formats'
import { runConfinedCheck, type ConfinedCheckInit } from '@instar/sandbox/confinement'
import pLimit from 'p-limit'
import { createScratchFolder } from '../check-upgrade.js'
import { listReadablePaths, ownPackage, toModuleUrls, type CheckModuleUrls } from '../workers/worker-history-checker.js'
import type { ReleaseTerms, ReleaseVerdict } from './release-checker.js'

/** The upgrade of one class from one version. */
export interface ReleaseUnderCheck {
  /** The paths of the built modules of the running version and of the release. Either can be a class or an upgrade. */
  readonly modules: readonly [string, string]
  /** The paths of built specifications. */
  readonly specifications: readonly string[]
  readonly terms: ReleaseTerms
  /** Set if a longer check has passed. The check then searches only for the harms that the longer check does not refuse. */
  readonly skipsDatabase?: boolean
}

interface CheckReleaseInit extends Pick<ConfinedCheckInit<ReleaseVerdict>, 'onRetry' | 'signal' | 'hangTimeoutMs'> {
  /** Receives the total numbers of finished and of planned histories. An upgrade adds its plan when its check begins. */
  readonly onProgress?: (histories: number, planned: number) => void
}

/** The first and only message to the process of a check. */
export interface ReleaseWorkerInit {
  readonly modules: CheckModuleUrls
  readonly terms: ReleaseTerms
  readonly skipsDatabase: boolean | undefined
  readonly brokenMethod: string | undefined
  readonly folder: string
}

/**
 * Runs the short check of a release, with one confined process for each upgrade. Returns their results in the same order. The work depends
 * only on the code, so each machine gets the same results. If aborted, throws the abort reason.
 */
export async function checkRelease(
  upgrades: readonly ReleaseUnderCheck[],
  { onProgress, ...init }: CheckReleaseInit = {}
): Promise<Array<CheckResult<ReleaseVerdict>>> {
  const reports: ReleaseVerdict[] = []
  const sum = (field: 'histories' | 'planned'): number => reports.reduce((total, each) => total + each[field], 0)
  const limit = pLimit(availableParallelism())
  const results = upgrades.map((upgrade, i) =>
    limit(checkInProcess, upgrade, {
      ...init,
      onReport(report) {
        reports[i] = report
        onProgress?.(sum('histories'), sum('planned'))
      }
    })
  )
  // Even after an abort, wait until each process has ended and its folder is deleted.
  await Promise.allSettled(results)
  return Promise.all(results)
}

async function checkInProcess(
  { terms, skipsDatabase, ...paths }: ReleaseUnderCheck,
  init: CheckReleaseInit & Pick<ConfinedCheckInit<ReleaseVerdict>, 'onReport'>
): Promise<CheckResult<ReleaseVerdict>> {
  const modules = toModuleUrls(paths.modules, paths.specifications)
  const folder = createScratchFolder()
  const run = (brokenMethod?: string) =>
    runConfinedCheck<ReleaseVerdict>({
      ...init,
      module: join(ownPackage, 'dist/release/release-worker.js'),
      package: ownPackage,
      read: listReadablePaths(modules),
      write: folder,
      request: { modules, terms, skipsDatabase, brokenMethod, folder } satisfies ReleaseWorkerInit,
      isFailure: report => report.fault !== undefined
    })
  try {
    const first = await run()
    // One broken method of the running release does not excuse the other methods. Each further one could delay a repair by a timeout.
    return first.brokenMethod === undefined ? first : await run(first.brokenMethod)
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}
