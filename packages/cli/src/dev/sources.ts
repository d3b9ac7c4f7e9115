import { existsSync, mkdirSync, watch, writeFileSync, type FSWatcher } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { buildBundle, missingImportsOf, prepareInspection, type Inspection } from '@instar/bundler'
import { InstarError, isSameJson, messageOf } from '@instar/core'
import type { BuiltClass } from '@instar/planner'
import { toBuiltClass } from '../authoring/build-class.js'

/** The built modules of `instar dev`. */
export interface Code {
  /** The first module of each class. */
  readonly classes: readonly BuiltClass[]
  /** All other modules. They are released together. */
  readonly upgrade: readonly BuiltClass[]
}

interface Module {
  readonly entry: string
  /** Where the built module is inspected. */
  readonly copy: string
  spare?: Inspection | undefined
  last?: BuiltClass
}

interface SourcesInit {
  /** A new folder for the built modules. */
  readonly directory: string
  readonly entries: readonly string[]
  readonly forDebugger: boolean
  readonly onSave: () => void
  readonly onProblem: (message: string) => void
}

/** An editor can save a file in several steps. The build begins when no file has changed for this long. */
const quietMs = 15

/** Builds the author's modules, and watches all files that they import, except installed packages. */
export class Sources {
  readonly #init: SourcesInit
  readonly #modules: readonly Module[]
  readonly #files = new Set<string>()
  readonly #watchers = new Map<string, FSWatcher>()
  #isBroken = false
  #timer: NodeJS.Timeout | undefined

  constructor(init: SourcesInit) {
    this.#init = init
    this.#modules = init.entries.map((entry, i) => ({ entry, copy: join(init.directory, `${i}.mjs`) }))
    mkdirSync(init.directory)
  }

  /** Starts the processes that the next build needs. Call it when nothing else is to do. */
  prepare(): void {
    for (const module of this.#modules) module.spare ??= prepareInspection(module.copy)
  }

  /** Builds all modules. An unchanged module is the same object as before. @throws InstarError BundleBuildFailed, BundleLoadFailed, BadInput */
  async build(signal: AbortSignal): Promise<Code> {
    const builds = this.#modules.map(module => this.#buildOne(module, signal))
    this.#isBroken = (await Promise.allSettled(builds)).some(each => each.status === 'rejected')
    return toCode(await Promise.all(builds))
  }

  close(): void {
    clearTimeout(this.#timer)
    for (const watcher of this.#watchers.values()) watcher.close()
    for (const { spare } of this.#modules) spare?.cancel()
  }

  async #buildOne(module: Module, signal: AbortSignal): Promise<BuiltClass> {
    const { entry, copy, last } = module
    const built = await this.#bundle(entry)
    signal.throwIfAborted()
    const isSame = built.bundle === last?.built.bundle
    if (isSame && last.builtProgram === undefined) return last
    writeFileSync(copy, built.files.get(built.entry) ?? '')
    const { run, cancel } = module.spare ?? prepareInspection(copy)
    module.spare = undefined
    signal.addEventListener('abort', cancel)
    const next = await toBuiltClass(built, entry, copy, run())
    module.last = isSame && isSameJson(next.builtProgram?.program, last.builtProgram?.program) ? last : next
    return module.last
  }

  async #bundle(entry: string): Promise<BuiltClass['built']> {
    try {
      return await buildBundle({ entry, forDebugger: this.#init.forDebugger, onSource: path => this.#watch(path) })
    } catch (thrown) {
      const watched = this.#files.size + this.#watchers.size
      for (const path of missingImportsOf(thrown, entry)) this.#watch(firstMissing(path))
      if (this.#files.size + this.#watchers.size === watched) throw thrown
      // The file may have appeared before it was watched.
      return this.#bundle(entry)
    }
  }

  /** Watches the folder instead of the file, because many editors replace the file when they save it. */
  #watch(path: string): void {
    if (path.includes(`${sep}node_modules${sep}`)) return
    this.#files.add(path)
    const folder = dirname(path)
    if (this.#watchers.has(folder)) return
    const fail = (thrown: unknown) =>
      this.#init.onProblem(`Changes in ${folder} are not noticed: ${messageOf(thrown)}.`)
    try {
      this.#watchers.set(folder, watch(folder, (_, name) => this.#changed(folder, name ?? '')).on('error', fail))
    } catch (thrown) {
      fail(thrown)
    }
  }

  #changed(folder: string, name: string): void {
    // A folder reports its own name when it is removed, as in a change of branches. The next build watches the new folder.
    const isRemoved = join(dirname(folder), name) === folder
    if (isRemoved) {
      this.#watchers.get(folder)?.close()
      this.#watchers.delete(folder)
    }
    // A failed build may have missed an imported file that appears only now.
    const mayMend = this.#isBroken && /\.([cm]?[jt]sx?|json)$/.test(name)
    if (!isRemoved && !mayMend && !this.#files.has(join(folder, name))) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(this.#init.onSave, quietMs)
  }
}

/** Returns the outermost missing folder of a path, or else the path. */
function firstMissing(path: string): string {
  return existsSync(dirname(path)) ? path : firstMissing(dirname(path))
}

function toCode(modules: readonly BuiltClass[]): Code {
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
