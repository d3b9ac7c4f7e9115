// Decides what each mount of a compose file becomes. Single files and read-only folders of the project are published inside the image's
// bundle. All other mounts become volumes, and nothing of their content leaves the author's machine.

import { copyFileSync, existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, join, posix, relative, resolve } from 'node:path'
import { isEnvironmentFile, readProgramFiles } from '@instar/bundler'
import { isInside, realPathOf } from '@instar/disk'
import { volumeName, type Mounts, type Service } from './build-service.js'
import type { ComposeFile, ComposeMount, ReadService } from './compose-file.js'
import { createFolder, makeFolder, put, type Content, type Folder } from './file-tree.js'
import type { Workplace } from './workplace.js'

interface MountsInit {
  /** The folder of the compose file. */
  readonly project: string
  readonly compose: ComposeFile
  readonly privateFolders: readonly string[]
  readonly workplace: Workplace
  readonly earlierVolumes: readonly string[]
  /** Returns the volume that a service had at a path in the last release. */
  readonly earlierVolume: (service: string, path: string) => string | undefined
}

/** Peers set the time zone with `TZ`, and have the image's own files at these paths. */
const clockFiles = /^\/etc\/(localtime|timezone)$/
const ofMachine = /^\/($|(dev|proc|sys|run|var\/run|lib\/modules|var\/lib\/docker)(\/|$))|\.sock$/

/** Collects the mounts of all services of a compose file. */
export class ProjectMounts {
  /** The published paths that probably hold secrets, relative to the project. */
  readonly privatePaths: string[] = []
  /** The volumes that no service writes. Operators fill them, so rollbacks need no copy. */
  readonly kept = new Set<string>()
  readonly #init: MountsInit
  readonly #project: string
  readonly #writable: readonly string[]
  /** The name of the volume for each source. */
  readonly #volumes = new Map<string, string>()
  readonly #lists = {
    published: new Set<string>(),
    written: new Set<string>(),
    ignored: new Set<string>()
  }

  constructor(init: MountsInit) {
    this.#init = init
    this.#project = realpathSync(init.project)
    const mounts = init.compose.services.flatMap(each => each.volumes).filter(each => each.read_only !== true)
    this.#writable = mounts.flatMap(each => this.#pathOf(each) ?? []).filter(path => !isFile(path))
  }

  /** The notes for the plan. */
  get hints(): string[] {
    const { published, written, ignored } = this.#lists
    const lines = [
      [published, 'These files of the project are PUBLISHED'],
      [written, 'Writes to these files do NOT survive a new image or file. If they hold data, mount their folder'],
      [ignored, 'These mounts change nothing at peers']
    ] as const
    return lines.flatMap(([list, text]) => (list.size === 0 ? [] : `${text}: ${[...list].join(', ')}.`))
  }

  /** Returns the mounts of a service, and the files that go into its image. */
  async of({ name, volumes }: ReadService): Promise<Pick<Service, 'mounts' | 'files' | 'bound'>> {
    const mounts: Mounts = {}
    const files = new Map<string, Content | Folder>()
    const bound: string[] = []
    const isInVolume = (target: string) => volumes.some(each => target.startsWith(posix.join(each.target, '/')))
    for (const mount of volumes) {
      const { type, source, read_only: isReadOnly = false } = mount
      const [path, target] = [this.#pathOf(mount), posix.normalize(mount.target).replace(/(?<=.)\/$/, '')]
      const refuse = (why: string): Error =>
        new Error(`peers cannot mount ${source ?? target} in ${name}, because ${why}`)
      if (!target.startsWith('/') || target === '/') throw refuse('its target is not a folder of the image; correct it')
      if (!['bind', 'volume', 'tmpfs'].includes(type) || mount.volume?.subpath !== undefined)
        throw refuse('they know only whole volumes and files of the project; use one of these')
      if (type === 'tmpfs') continue
      if (path !== undefined && clockFiles.test(target) && !isInside(this.#project, path))
        this.#lists.ignored.add(target)
      else if (path !== undefined && this.#isPublished(mount, path, refuse)) {
        files.set(target, await this.#publish(path, target, refuse))
        if (isReadOnly || isInVolume(target)) mounts[target] = { readOnly: true }
        else this.#lists.written.add(relative(this.#project, path))
      } else {
        const volume = this.#volumeFor(name, target, path, source)
        if (path !== undefined || mount.volume?.nocopy === true) bound.push(target)
        if (path !== undefined && !this.#writable.includes(path) && volume !== 'data') this.kept.add(volume)
        mounts[target] = { volume, ...(isReadOnly && { readOnly: true }) }
      }
    }
    return { mounts, files, bound }
  }

  /** Returns the real path of a mount's source, or undefined for a named volume. */
  #pathOf({ type, source = '' }: ComposeMount): string | undefined {
    // Compose takes a source that starts with a variable for a volume's name.
    if (type !== 'bind' && !/^[./~]/.test(source)) return undefined
    return realPathOf(source.startsWith('~') ? `/${source}` : resolve(this.#project, source))
  }

  #isPublished(
    { source = '', target, read_only }: ComposeMount,
    path: string,
    refuse: (why: string) => Error
  ): boolean {
    const isOwn = isInside(this.#project, path)
    if (!isOwn && [source, path].some(each => ofMachine.test(each)))
      throw refuse('a program gets no part of their machine; remove the mount')
    if (isFile(path) && isOwn) return true
    if (isFile(path) || (!existsSync(path) && /[^/]\.[a-z]{2,5}$/.test(target)))
      throw refuse('it is no file of the project; put the file beside the compose file')
    if (!isOwn || read_only !== true || this.#writable.includes(path)) return false
    const data = this.#writable.find(each => isInside(each, path) || isInside(path, each))
    if (data !== undefined) throw refuse(`it would publish data from ${data}; use separate folders`)
    return existsSync(path) && readdirSync(path).length > 0
  }

  #volumeFor(service: string, target: string, path: string | undefined, source: string | undefined): string {
    const key = path ?? source ?? `${service}:${target}`
    const isOwn = path !== undefined && path !== this.#project && isInside(this.#project, path)
    const label = isOwn ? relative(this.#project, path) : path === undefined ? this.#labelOf(source) : undefined
    // A path outside the project differs between machines, and may name its user. So it is no part of the volume's name.
    const name =
      this.#volumes.get(key) ??
      (label === undefined
        ? (this.#init.earlierVolume(service, target) ?? volumeName(`${service}${target}`))
        : volumeName(label))
    const other = [...this.#volumes].find(([each, taken]) => taken === name && each !== key)
    if (other !== undefined)
      throw new Error(`${other[0]} and ${key} would both be the volume ${name}; rename one of them`)
    this.#volumes.set(key, name)
    return name
  }

  /** As under Docker, `name` says which volume a key means. A volume that the peers know by its key keeps that key. */
  #labelOf(key: string | undefined): string | undefined {
    const { compose, earlierVolumes } = this.#init
    const labels = [compose.volumeNames.get(key ?? ''), key].filter(each => each !== undefined)
    return labels.find(each => earlierVolumes.includes(volumeName(each))) ?? labels[0]
  }

  async #publish(path: string, target: string, refuse: (why: string) => Error): Promise<Content | Folder> {
    const { privateFolders, compose, workplace } = this.#init
    const secret = privateFolders.map(realPathOf).find(each => isInside(path, each) || isInside(each, path))
    if (secret !== undefined) throw refuse(`it would publish ${secret}; keep keys and data outside it`)
    const envFiles = compose.envFiles.map(realPathOf)
    const contentOf = (file: string): Content => {
      if (['.env', ...compose.envFiles].includes(basename(file)) || envFiles.includes(file))
        throw refuse(`it would publish your values in ${file}; pass them in \`environment\` as \${NAME}`)
      const copy = workplace.newPath()
      copyFileSync(file, copy)
      return { file: copy, bytes: statSync(copy).size, mode: (statSync(file).mode & 0o100) === 0 ? 0o644 : 0o755 }
    }
    const shown = relative(this.#project, path)
    this.#lists.published.add(isFile(path) ? shown : `${shown || '.'}/`)
    const isShut = (each: string): boolean => (statSync(each).mode & 0o044) === 0
    if (isFile(path)) {
      if ([shown, target].some(mayHoldValues) || (isShut(path) && !isShut(this.#project))) this.privatePaths.push(shown)
      return contentOf(path)
    }
    const { manifest, privatePaths } = await readProgramFiles(path)
    const doubtful = new Set([...privatePaths, ...manifest.files.map(each => each.path).filter(mayHoldValues)])
    this.privatePaths.push(...[...doubtful].map(each => posix.join(shown, each)))
    const folder = createFolder()
    for (const each of manifest.folders ?? []) makeFolder(folder, each.split('/'))
    for (const { path: name } of manifest.files)
      put(folder, name.split('/'), { kind: 'file', content: contentOf(join(path, name)), layer: 0 })
    for (const link of manifest.links ?? [])
      put(folder, link.path.split('/'), {
        kind: 'symlink',
        target: posix.relative(`/${posix.dirname(link.path)}`, `/${link.target}`) || '.',
        layer: 0
      })
    return folder
  }
}

/** Projects with a compose file also keep values in files such as `db.env`. */
function mayHoldValues(path: string): boolean {
  return isEnvironmentFile(path.replace(/[^/]+(?=\.env$)/, ''))
}

function isFile(path: string): boolean {
  return existsSync(path) && statSync(path).isFile()
}
