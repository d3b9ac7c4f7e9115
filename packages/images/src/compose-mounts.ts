// Decides what each mount of a compose file becomes. Single files and read-only folders of the project are published inside the image's
// bundle. All other mounts become volumes, and nothing of their content leaves the author's machine.

import { copyFileSync, existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { basename, join, posix, relative, resolve } from 'node:path'
import { isEnvironmentFile, readProgramFiles } from '@instar/bundler'
import { invariant } from '@instar/formats'
import { isInsideFolder, resolveRealPath } from '@instar/disk'
import { toVolumeName, type ImageMounts, type ImageServiceSpec } from './build-service.js'
import type { ComposeFile, ComposeMount, ResolvedComposeService } from './compose-file.js'
import { chooseVolumeRoots, isInVolumeRoot } from './compose-volume-roots.js'
import { createTreeFolder, ensureTreeFolder, setTreeNode, type TreeFileContent, type TreeFolder } from './file-tree.js'
import type { ImageBuildContext } from './build-context.js'

interface MountsInit {
  /** The folder of the compose file. */
  readonly project: string
  readonly compose: ComposeFile
  readonly privateFolders: readonly string[]
  readonly workplace: ImageBuildContext
  readonly earlierVolumes: readonly string[]
  /** Returns the mount that a service had at a path in the last release. */
  readonly earlierMount: (service: string, path: string) => ImageMounts[string] | undefined
}

/** Mounts of these files are ignored. Peers set the time zone with `TZ`, and keep the image's own files at these paths. */
const timeZoneFiles = /^\/etc\/(localtime|timezone)$/
const systemPathPattern = /^\/($|(dev|proc|sys|run|var\/run|lib\/modules|var\/lib\/docker)(\/|$))|\.sock$/

/** Decides for each mount in a compose file whether it becomes a volume or published files. */
export class ComposeMountResolver {
  /** The published paths that probably hold secrets, relative to the project. */
  readonly privatePaths: string[] = []
  /** The volumes to which no service writes. Operators provide their content, so a rollback needs no copy of them. */
  readonly kept = new Set<string>()
  readonly #init: MountsInit
  readonly #project: string
  readonly #writable: readonly string[]
  /** The source paths of all bind mounts. */
  readonly #sources: readonly string[]
  readonly #roots: ReturnType<typeof chooseVolumeRoots>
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
    this.#sources = init.compose.services.flatMap(each => each.volumes).flatMap(each => this.#pathOf(each) ?? [])
    const folders = init.compose.services.flatMap(({ name: service, volumes }) =>
      volumes.flatMap(mount => {
        const [path, target] = [this.#pathOf(mount), toTarget(mount)]
        if (path === undefined || this.#isTimeZoneFile(path, target) || this.#isPublished(service, mount, path))
          return []
        return { path, service, target, earlier: init.earlierMount(service, target) }
      })
    )
    this.#roots = chooseVolumeRoots(this.#project, folders, init.earlierVolumes)
  }

  /** The notes about mounts for the release plan. */
  get hints(): string[] {
    const { published, written, ignored } = this.#lists
    const folders = this.#roots
      .filter(([root]) => isInsideFolder(this.#project, root))
      .map(([root, volume]) => `${volume} (./${relative(this.#project, root)})`)
      .sort()
    const separate = this.#roots.flatMap(([inner, volume]) =>
      this.#roots
        .filter(([outer]) => outer !== inner && isInVolumeRoot(this.#project, outer, inner))
        .map(([, other]) => `${volume} is not in ${other}`)
    )
    const lines = [
      [new Set(folders), 'These volumes replace folders of the project'],
      [new Set(separate), 'Unlike under Docker, these volumes stay SEPARATE, because peers move no existing files'],
      [published, 'These files of the project are PUBLISHED'],
      [written, 'Writes to these files do NOT survive a new image or file. If they hold data, mount their folder'],
      [ignored, 'These mounts change nothing at peers']
    ] as const
    return lines.flatMap(([list, text]) => (list.size === 0 ? [] : `${text}: ${[...list].join(', ')}.`))
  }

  /** Returns the mounts of a service, and the files that go into its image. */
  async resolveMounts({
    name,
    volumes
  }: ResolvedComposeService): Promise<Pick<ImageServiceSpec, 'mounts' | 'files' | 'bound'>> {
    const mounts: ImageMounts = {}
    const files = new Map<string, TreeFileContent | TreeFolder>()
    const bound: string[] = []
    const isInVolume = (target: string) => volumes.some(each => target.startsWith(posix.join(each.target, '/')))
    for (const mount of volumes) {
      const { type, source, read_only: isReadOnly = false } = mount
      const [path, target] = [this.#pathOf(mount), toTarget(mount)]
      const refuse = (why: string): Error => createMountError(name, mount, why)
      if (!target.startsWith('/') || target === '/') throw refuse('its target is not a folder of the image; correct it')
      if (!['bind', 'volume', 'tmpfs'].includes(type))
        throw refuse('they support only volumes and files of the project; use one of these')
      if (type === 'tmpfs') continue
      if (path !== undefined && this.#isTimeZoneFile(path, target)) this.#lists.ignored.add(target)
      else if (path !== undefined && this.#isPublished(name, mount, path)) {
        files.set(target, await this.#publish(path, target, refuse))
        if (isReadOnly || isInVolume(target)) mounts[target] = { readOnly: true }
        else this.#lists.written.add(relative(this.#project, path))
      } else {
        const place = path === undefined ? this.#placeVolume(name, target, source) : this.#placeFolder(path)
        const subpath = posix.join(place.subpath ?? '', mount.volume?.subpath ?? '', '.')
        if (path !== undefined || subpath !== '.' || mount.volume?.nocopy === true) bound.push(target)
        mounts[target] = {
          volume: place.volume,
          ...(subpath !== '.' && { subpath }),
          ...(isReadOnly && { readOnly: true })
        }
      }
    }
    return { mounts, files, bound }
  }

  /** Returns the real path of a mount's source, or undefined for a named volume. */
  #pathOf({ type, source = '' }: ComposeMount): string | undefined {
    // Check the source as well as the type, because Compose mistakes a source that starts with a variable for the name of a volume.
    if (type !== 'bind' && !/^[./~]/.test(source)) return undefined
    return resolveRealPath(source.startsWith('~') ? `/${source}` : resolve(this.#project, source))
  }

  #isTimeZoneFile(path: string, target: string): boolean {
    return timeZoneFiles.test(target) && !isInsideFolder(this.#project, path)
  }

  #isPublished(service: string, mount: ComposeMount, path: string): boolean {
    const { source = '', target, read_only } = mount
    const refuse = (why: string): Error => createMountError(service, mount, why)
    const isOwn = isInsideFolder(this.#project, path)
    if (!isOwn && [source, path].some(each => systemPathPattern.test(each)))
      throw refuse('a release cannot mount the paths of their machines; remove the mount')
    if (isFile(path) && isOwn) return true
    if (isFile(path) || (!existsSync(path) && /[^/]\.[a-z]{2,5}$/.test(target)))
      throw refuse('it is not a file of the project; put the file beside the compose file')
    if (!isOwn || read_only !== true) return false
    const trees = this.#sources.filter(each => isInVolumeRoot(this.#project, each, path))
    if (trees.some(tree => this.#writable.some(each => isInsideFolder(tree, each)))) return false
    const data = this.#writable.find(each => isInsideFolder(each, path))
    if (data !== undefined) throw refuse(`it would publish data from ${data}; use separate folders`)
    return existsSync(path) && readdirSync(path).length > 0
  }

  #placeFolder(path: string): ImageMounts[string] {
    const findRoot = (folder: string) => this.#roots.find(([root]) => isInVolumeRoot(this.#project, root, folder))
    const found = findRoot(path)
    invariant(found !== undefined, 'each bound folder lies in a volume')
    const [root, volume] = found
    if (volume !== 'data' && !this.#writable.some(each => findRoot(each) === found)) this.kept.add(volume)
    return { volume: this.#claimName(root, volume), subpath: relative(root, path) }
  }

  /** Chooses the volume for a mount that is not a bind mount. An anonymous volume reuses the volume that its target had in the last release. */
  #placeVolume(service: string, target: string, source: string | undefined): ImageMounts[string] {
    const [key, label] = [source ?? `${service}:${target}`, this.#labelOf(source)]
    if (label !== undefined) return { volume: this.#claimName(key, toVolumeName(label)) }
    const earlier = this.#init.earlierMount(service, target)
    if (earlier?.subpath !== undefined) return earlier
    return { volume: this.#claimName(key, earlier?.volume ?? toVolumeName(service + target)) }
  }

  #claimName(key: string, name: string): string {
    const other = [...this.#volumes].find(([each, taken]) => taken === name && each !== key)
    if (other !== undefined)
      throw new Error(`${other[0]} and ${key} would both be the volume ${name}; rename one of them`)
    this.#volumes.set(key, name)
    return name
  }

  /**
   * Returns the name of the volume that is declared with this key under `volumes`. As under Docker, the volume's `name` field takes
   * precedence over the key. But if the last release already used the key as the name, that name stays.
   */
  #labelOf(key: string | undefined): string | undefined {
    const { compose, earlierVolumes } = this.#init
    const labels = [compose.volumeNames.get(key ?? ''), key].filter(each => each !== undefined)
    return labels.find(each => earlierVolumes.includes(toVolumeName(each))) ?? labels[0]
  }

  async #publish(path: string, target: string, refuse: (why: string) => Error): Promise<TreeFileContent | TreeFolder> {
    const { privateFolders, compose, workplace } = this.#init
    const secret = privateFolders
      .map(resolveRealPath)
      .find(each => isInsideFolder(path, each) || isInsideFolder(each, path))
    if (secret !== undefined) throw refuse(`it would publish ${secret}; keep keys and data outside it`)
    const envFiles = compose.envFiles.map(resolveRealPath)
    const contentOf = (file: string): TreeFileContent => {
      if (['.env', ...compose.envFiles].includes(basename(file)) || envFiles.includes(file))
        throw refuse(`it would publish your values in ${file}; pass them in \`environment\` as \${NAME}`)
      const copy = workplace.newPath()
      copyFileSync(file, copy)
      return { file: copy, bytes: statSync(copy).size, mode: (statSync(file).mode & 0o100) === 0 ? 0o644 : 0o755 }
    }
    const shown = relative(this.#project, path)
    this.#lists.published.add(isFile(path) ? shown : `${shown || '.'}/`)
    const isOwnerOnly = (each: string): boolean => (statSync(each).mode & 0o044) === 0
    if (isFile(path)) {
      if ([shown, target].some(looksLikeEnvFile) || (isOwnerOnly(path) && !isOwnerOnly(this.#project)))
        this.privatePaths.push(shown)
      return contentOf(path)
    }
    const { manifest, privatePaths } = await readProgramFiles(path)
    const doubtful = new Set([...privatePaths, ...manifest.files.map(each => each.path).filter(looksLikeEnvFile)])
    this.privatePaths.push(...[...doubtful].map(each => posix.join(shown, each)))
    const folder = createTreeFolder()
    for (const each of manifest.folders ?? []) ensureTreeFolder(folder, each.split('/'))
    for (const { path: name } of manifest.files)
      setTreeNode(folder, name.split('/'), { kind: 'file', content: contentOf(join(path, name)), layer: 0 })
    for (const link of manifest.links ?? [])
      setTreeNode(folder, link.path.split('/'), {
        kind: 'symlink',
        target: posix.relative(`/${posix.dirname(link.path)}`, `/${link.target}`) || '.',
        layer: 0
      })
    return folder
  }
}

function toTarget({ target }: ComposeMount): string {
  return posix.normalize(target).replace(/(?<=.)\/$/, '')
}

function createMountError(service: string, { source, target }: ComposeMount, why: string): Error {
  return new Error(`peers cannot mount ${source ?? target} in ${service}, because ${why}`)
}

/** Whether a path looks like an env file. This includes names such as `db.env`, which are common in compose projects. */
function looksLikeEnvFile(path: string): boolean {
  return isEnvironmentFile(path.replace(/[^/]+(?=\.env$)/, ''))
}

function isFile(path: string): boolean {
  return existsSync(path) && statSync(path).isFile()
}
