import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'
import { defined, InstarError } from '@instar/core'
import type { CheckReport, CheckUpgradeInit } from '@instar/check'

export interface CheckModulesInit extends Pick<
  CheckUpgradeInit,
  'budget' | 'seed' | 'path' | 'workers' | 'onProgress' | 'signal'
> {
  /** Paths of the module of version 1 and of all upgrade modules, in order. */
  readonly entries: readonly string[]
  /** Specification files that the author named. If undefined, the check uses the specifications next to the modules. */
  readonly specifications: readonly string[] | undefined
}

export interface CheckedModules {
  readonly report: CheckReport
  readonly bundles: readonly string[]
  readonly specifications: readonly string[]
}

/**
 * Builds the modules like `instar upgrade build`, and checks the resulting bundles.
 *
 * @throws InstarError `BundleBuildFailed`, `BadInput`, or the reason of the aborted signal
 */
export async function checkModules(init: CheckModulesInit): Promise<CheckedModules> {
  const { buildBundle, buildSpecification, writeBundle } = await import('@instar/bundler')
  const { checkUpgrade } = await import('@instar/check')
  const specifications = init.specifications ?? init.entries.slice(1).flatMap(entry => besideOf(entry) ?? [])
  const folder = await mkdtemp(join(tmpdir(), 'instar-check-'))
  try {
    const built = []
    for (const [i, entry] of init.entries.entries()) {
      const bundle = await buildBundle({ entry })
      await writeBundle(join(folder, String(i)), bundle)
      built.push({ id: bundle.bundle, path: join(folder, String(i), 'files', bundle.entry) })
    }
    const modules = specifications.map((_, i) => join(folder, `specification-${i}.mjs`))
    for (const [i, file] of specifications.entries()) await buildSpecification(file, modules[i] ?? '')
    const { budget, seed, path, workers, onProgress, signal } = init
    const report = await checkUpgrade({
      versions: built.map(each => each.path),
      specifications: modules,
      ...defined({ budget, seed, path, workers, onProgress, signal })
    })
    return { report, bundles: built.map(each => each.id), specifications }
  } catch (error) {
    if (!(error instanceof TypeError)) throw error
    // The checker throws a TypeError for mistakes of the author, such as a missing generator or modules in the wrong order.
    throw new InstarError('BadInput', error.message, { cause: error })
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

function besideOf(entry: string): string | undefined {
  const stem = entry.slice(0, -extname(entry).length)
  return ['.ts', '.mts', '.js', '.mjs'].map(end => `${stem}.specification${end}`).find(existsSync)
}
