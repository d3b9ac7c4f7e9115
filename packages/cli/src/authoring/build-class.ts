import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { AddAssetsToBundleInit, BuiltBundle, ModuleMetadata } from '@instar/bundler'
import { noServiceClassName } from '@instar/core'
import { classesAtVersion, InstarError, type CodeRef, type VersionLog } from '@instar/formats'
import { bundleFolderOf, createTemporaryFolder } from '@instar/node/control'
import { stripUpgradeCode, type BuiltClass } from '@instar/planner'
import { describeForbiddenActions } from '@instar/sandbox/confinement'
import { buildWithOldSources } from '../project/old-sources.js'
import { buildProgram } from './build-program.js'

/**
 * Builds a bundle from an author's module. The returned metadata is read from the bundle, not the source, because peers run the bundle.
 *
 * @throws InstarError `BundleBuildFailed`, `BundleLoadFailed`, `BadInput`
 */
export async function buildClass(entry: string): Promise<BuiltClass> {
  const { built, oldSources } = await buildWithOldSources(entry)
  return { ...(await inspectClassBundle(built, entry)), oldSources }
}

/** Loads a bundle in a sandbox, and reads what it defines. @param entry the path of the bundle's source */
export async function inspectClassBundle(built: BuiltBundle, entry: string): Promise<BuiltClass> {
  const { inspectModule, writeBundle } = await import('@instar/bundler')
  const folder = createTemporaryFolder('instar-build-')
  const path = join(folder, 'files', built.entry)
  try {
    await writeBundle(folder, built)
    return await toBuiltClass(built, entry, path, inspectModule(path))
  } finally {
    await rm(folder, { recursive: true })
  }
}

/**
 * Combines a bundle with the result of its inspection, and builds its program files and assets.
 * @param path the temporary copy of the bundle's module that was inspected
 */
export async function toBuiltClass(
  code: BuiltBundle,
  entry: string,
  path: string,
  inspected: Promise<ModuleMetadata>,
  options: Pick<AddAssetsToBundleInit, 'forDebugger' | 'onSource' | 'onFolder'> = {}
): Promise<BuiltClass> {
  try {
    const facts = await inspected
    if (facts.newClass === noServiceClassName)
      throw new InstarError(
        'BadInput',
        `The name ${noServiceClassName} stands for a peer without a service: rename the class.`
      )
    if (facts.loadTimeProblem !== undefined) throw new InstarError('BadInput', `In ${entry}, ${facts.loadTimeProblem}.`)
    const { attempts = [] } = facts
    const hints = attempts.length === 0 ? [] : [`When ${entry} was loaded, ${describeForbiddenActions(attempts)}.`]
    if (facts.hasUnsignedWatches)
      hints.push(
        `A proxy's rules for paths do not protect the queries of ${entry}: update @instar/simulator-runtime and @instar/client in your project.`
      )
    const builtProgram = facts.program && (await buildProgram(facts.program, resolve(entry)))
    const { addAssetsToBundle } = await import('@instar/bundler')
    const built = facts.assets ? await addAssetsToBundle(code, { ...options, ...facts.assets, entry }) : code
    return { built, facts, builtProgram, source: entry, hints: [...hints, ...(builtProgram?.hints ?? [])] }
  } catch (cause) {
    if (!(cause instanceof InstarError) || cause.code === 'BundleBuildFailed') throw cause
    // Name the author's source file in the error message, instead of the temporary bundle.
    throw new InstarError(cause.code, cause.message.replaceAll(path, entry), {
      cause,
      detail: { ...cause.detail, path: entry }
    })
  }
}

/** Reads the classes of published versions from the bundles of the local peer, so that a command does not need the source code of old versions. */
export class PublishedClassLoader {
  readonly #log: VersionLog
  readonly #dataDirectory: string
  readonly #fetch: ((bundle: string) => Promise<void>) | undefined
  /** Each bundle is requested only once, because a download that makes no progress lasts until its timeout. */
  readonly #downloads = new Map<string, Promise<void> | undefined>()
  /** Caches the result for each module, because each inspection starts a process. */
  readonly #inspected = new Map<string, Promise<Pick<BuiltClass, 'built' | 'facts'>>>()

  /** @param fetch makes the local peer download a bundle that it lacks */
  constructor(log: VersionLog, dataDirectory: string, fetch?: (bundle: string) => Promise<void>) {
    this.#fetch = fetch
    this.#log = log
    this.#dataDirectory = dataDirectory
  }

  /**
   * Returns a class as it is at a version, without the upgrade that introduced it. The bundle is loaded only if its hash matches the signed
   * descriptor (R19).
   *
   * @throws InstarError `BundleUnavailable`, `BundleInvalid`, or `BadInput` if the version has no such class
   */
  async at(
    className: string,
    version: number,
    found = classesAtVersion(this.#log, version).get(className)
  ): Promise<BuiltClass> {
    if (found === undefined)
      throw new InstarError('BadInput', `The network has no class ${className} at version ${version}.`)
    const { bundle, program, calls, uses } = found
    const source = `${className} at version ${version}`
    if (!this.#downloads.has(bundle)) this.#downloads.set(bundle, this.#fetch?.(bundle))
    await this.#downloads.get(bundle)
    const builtProgram = program && { program, bundles: [], hints: [] }
    const { built, facts } = await this.#inspect(found, source)
    return stripUpgradeCode({
      built,
      // Keep the list of required Instar features (`uses`) from the published descriptor, instead of the newly inspected list. Otherwise a
      // peer that has already run this code might need an update of Instar before it could revert to the code.
      facts: { ...facts, uses },
      builtProgram,
      publishedCalls: calls,
      source,
      hints: []
    })
  }

  /**
   * Starts to inspect the programs of the newest published version in the background. Building a release later needs the settings of the
   * program that the release replaces. Meanwhile, the command can build the new release's files.
   */
  prefetchPrograms(): void {
    for (const [name, each] of classesAtVersion(this.#log, this.#log.length))
      // Ignoring an error here is safe, because the method `at` retries the inspection and reports the error.
      if (each.program !== undefined)
        this.#inspect(each, `${name} at version ${this.#log.length}`).catch(() => undefined)
  }

  #inspect(code: CodeRef, source: string): Promise<Pick<BuiltClass, 'built' | 'facts'>> {
    const key = `${code.bundle}/${code.entry}`
    const inspected = this.#inspected.get(key)?.catch(() => this.#read(code, source)) ?? this.#read(code, source)
    this.#inspected.set(key, inspected)
    return inspected
  }

  async #read({ bundle, entry }: CodeRef, source: string): Promise<Pick<BuiltClass, 'built' | 'facts'>> {
    const { inspectModule, readBundle } = await import('@instar/bundler')
    const folder = bundleFolderOf(this.#dataDirectory, bundle)
    const held = await readBundle(folder).catch((cause: unknown) => {
      throw new InstarError(
        'BundleUnavailable',
        `The command needs the code of ${source}, but it is damaged or missing at the peer in ${this.#dataDirectory}: run instar peer add-bundle <path> with that code, or use --data with a peer that has run it.`,
        { cause, detail: { bundle } }
      )
    })
    if (held.bundle !== bundle)
      throw new InstarError('BundleInvalid', `${folder} contains the bundle ${held.bundle}, not ${bundle}.`)
    return { built: { ...held, entry }, facts: await inspectModule(join(folder, 'files', entry)) }
  }
}
