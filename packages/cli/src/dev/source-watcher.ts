import { existsSync, mkdirSync, statSync, watch, writeFileSync, type FSWatcher } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import {
  buildBundle,
  listMissingImports,
  prepareModuleInspection,
  type PreparedModuleInspection
} from '@instar/bundler'
import { InstarError, isSameJson, messageOf } from '@instar/formats'
import type { BuiltClass } from '@instar/planner'
import { toBuiltClass } from '../authoring/build-class.js'

/** The built modules of `instar dev`. */
export interface BuiltDevModules {
  /** For each class, the first module that defines it. These modules form the base version, which peers run before the upgrade. */
  readonly classes: readonly BuiltClass[]
  /** All modules that are not in `classes`. They are released together as one upgrade. */
  readonly upgrade: readonly BuiltClass[]
}

interface WatchedModule {
  readonly entry: string
  /** The path to which the built module is written, so that a separate process can inspect it. */
  readonly copy: string
  spare?: PreparedModuleInspection | undefined
  last?: BuiltClass
  /** The bundle id of the module's code in the last build, before the assets were added. */
  lastCode?: string
}

interface SourceWatcherInit {
  /** A new folder for the built modules. */
  readonly directory: string
  readonly entries: readonly string[]
  readonly forDebugger: boolean
  readonly onSave: () => void
  readonly onProblem: (message: string) => void
}

/** An editor can save a file in several steps. The build begins when no file has changed for this long. */
const debounceMs = 15

/** Builds the author's modules, and watches their assets, their programs' files and all files that they import, except installed packages. */
export class SourceWatcher {
  readonly #init: SourceWatcherInit
  readonly #modules: readonly WatchedModule[]
  readonly #files = new Set<string>()
  readonly #assetFolders = new Set<string>()
  readonly #watchers = new Map<string, FSWatcher>()
  #isBroken = false
  #timer: NodeJS.Timeout | undefined

  constructor(init: SourceWatcherInit) {
    this.#init = init
    this.#modules = init.entries.map((entry, i) => ({ entry, copy: join(init.directory, `${i}.mjs`) }))
    mkdirSync(init.directory)
  }

  /** Starts the child processes that will inspect the modules of the next build, so that this build is faster. Call it when the session is idle. */
  prepare(): void {
    for (const module of this.#modules) module.spare ??= prepareModuleInspection(module.copy)
  }

  /**
   * Builds all modules. For a module that has not changed, it returns the same object as in the previous build.
   * @throws InstarError BundleBuildFailed, BundleLoadFailed, BadInput
   */
  async build(signal: AbortSignal): Promise<BuiltDevModules> {
    const builds = this.#modules.map(module => this.#buildOne(module, signal))
    this.#isBroken = (await Promise.allSettled(builds)).some(each => each.status === 'rejected')
    return groupBuiltModules(await Promise.all(builds))
  }

  close(): void {
    clearTimeout(this.#timer)
    for (const watcher of this.#watchers.values()) watcher.close()
    for (const { spare } of this.#modules) spare?.cancel()
  }

  async #rebuild(module: WatchedModule, signal: AbortSignal): Promise<BuiltClass> {
    const { entry, copy, last } = module
    const onSource = (path: string): void => this.#watch(path)
    const code = await buildBundle({ entry, forDebugger: this.#init.forDebugger, onSource })
    signal.throwIfAborted()
    const facts = last && code.bundle === module.lastCode ? Promise.resolve(last.facts) : inspect(module, code, signal)
    // Always build the assets in debug mode, because they run in a browser, which always has a debugger.
    const assets = { forDebugger: true, onSource, onFolder: (path: string) => this.#watchAssets(path) }
    const next = await toBuiltClass(code, entry, copy, facts, assets)
    for (const { source, manifest } of next.builtProgram?.bundles ?? []) {
      if (!statSync(source).isDirectory()) continue
      this.#watchAssets(source)
      for (const { path } of manifest.files) this.#watch(join(source, path))
    }
    const isSame = next.built.bundle === last?.built.bundle
    module.last = isSame && isSameJson(next.builtProgram?.program, last.builtProgram?.program) ? last : next
    module.lastCode = code.bundle
    return module.last
  }

  async #buildOne(module: WatchedModule, signal: AbortSignal): Promise<BuiltClass> {
    try {
      return await this.#rebuild(module, signal)
    } catch (thrown) {
      const watched = this.#files.size + this.#watchers.size
      for (const path of listMissingImports(thrown, module.entry)) this.#watch(findOutermostMissingPath(path))
      if (this.#files.size + this.#watchers.size === watched) throw thrown
      // Build again, because the missing file may have been created before its watcher started.
      return this.#buildOne(module, signal)
    }
  }

  /** Watches the folder instead of the file, because many editors replace the file when they save it. */
  #watch(path: string): void {
    if (path.includes(`${sep}node_modules${sep}`)) return
    this.#files.add(path)
    this.#watchFolder(dirname(path))
  }

  /** Watches the parent too, because another build tool may remove the folder and create it again. */
  #watchAssets(folder: string): void {
    this.#watch(findOutermostMissingPath(folder))
    this.#assetFolders.add(folder)
    if (existsSync(folder)) this.#watchFolder(folder)
  }

  #watchFolder(folder: string): void {
    if (this.#watchers.has(folder)) return
    const fail = (thrown: unknown) =>
      this.#init.onProblem(`Changes in ${folder} are not noticed: ${messageOf(thrown)}.`)
    try {
      this.#watchers.set(folder, watch(folder, (_, name) => this.#onFileChange(folder, name ?? '')).on('error', fail))
    } catch (thrown) {
      fail(thrown)
    }
  }

  #onFileChange(folder: string, name: string): void {
    // When a watched folder is removed, as in a `git checkout`, its watcher reports the folder's own name. Close that watcher. The next
    // build then watches the recreated folder.
    const isRemoved = join(dirname(folder), name) === folder
    if (isRemoved) {
      this.#watchers.get(folder)?.close()
      this.#watchers.delete(folder)
    }
    // After a failed build, any source file triggers a rebuild, because it may be the import that was missing.
    const mayFixBuild = this.#isBroken && /\.([cm]?[jt]sx?|json)$/.test(name)
    // Hidden files normally trigger no build, because editors create them as swap files beside an open file.
    const isAsset = this.#assetFolders.has(folder) && (this.#isBroken || !name.startsWith('.'))
    if (!isRemoved && !mayFixBuild && !isAsset && !this.#files.has(join(folder, name))) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(this.#init.onSave, debounceMs)
  }
}

function inspect(module: WatchedModule, code: BuiltClass['built'], signal: AbortSignal): Promise<BuiltClass['facts']> {
  writeFileSync(module.copy, code.files.get(code.entry) ?? '')
  const { run, cancel } = module.spare ?? prepareModuleInspection(module.copy)
  module.spare = undefined
  signal.addEventListener('abort', cancel)
  return run()
}

/** Returns the topmost folder in `path` that does not exist. Returns `path` itself if its parent folder exists. */
function findOutermostMissingPath(path: string): string {
  return existsSync(dirname(path)) ? path : findOutermostMissingPath(dirname(path))
}

function groupBuiltModules(modules: readonly BuiltClass[]): BuiltDevModules {
  const plain = modules.filter(each => each.facts.kind === 'class')
  const classes = plain.filter(each => each === plain.find(other => other.facts.newClass === each.facts.newClass))
  const upgrade = modules.filter(each => !classes.includes(each))
  for (const { source, facts } of upgrade)
    if (!classes.some(each => each.facts.newClass === (facts.oldClass ?? facts.newClass)))
      throw new InstarError(
        'BadInput',
        `${source} upgrades the class ${facts.oldClass}: also name the module that defines this class (defineClass).`
      )
  return { classes, upgrade }
}
