import { createHash } from 'node:crypto'
import type { ProgramFiles } from '@instar/bundler'
import {
  InstarError,
  isSameJson,
  messageOf,
  omitUndefined,
  type ContainerDeclaration,
  type Program
} from '@instar/formats'
import {
  cloneTree,
  findTreeFile,
  findTreeNode,
  resolveTreePath,
  setTreeNode,
  type TreeFileContent,
  type TreeFolder
} from './file-tree.js'
import { writeImageBundle } from './image-bundle.js'
import { resolveProcessSettings, type ImageOverrides, type ImageProcessSettings } from './image-process.js'
import { readImage, type UnpackedImage } from './read-image.js'
import type { ImageBuildContext } from './build-context.js'

type ImageFields = NonNullable<Program['image']>
/** The mounts of an image, by their path inside the image. */
export type ImageMounts = NonNullable<ImageFields['mounts']>

/** A container image together with the author's settings for it. It becomes one process of the program. */
export interface ImageServiceSpec {
  /** The name of the service in the compose file. Absent if the release is a single image. */
  readonly name?: string
  readonly reference: string
  readonly platform?: string | undefined
  readonly overrides: ImageOverrides
  readonly mounts?: ImageMounts
  /** The project's files that are added to the image, by target path. A folder replaces the image's folder at that path. */
  readonly files?: ReadonlyMap<string, TreeFileContent | TreeFolder>
  /** The paths at which the compose file bind-mounts a folder of the machine. Docker does not copy the image's files into such a mount. */
  readonly bound?: readonly string[]
  readonly container?: ContainerDeclaration
}

/** The process that was built from an image, and the ports that the image exposes. */
export interface BuiltImageService {
  readonly process: Omit<ImageProcessSettings, 'image'> & Pick<Program, 'files'> & { readonly image: ImageFields }
  /** The ports that the image exposes, such as `80/tcp`. */
  readonly exposed: readonly string[]
}

/** Turns each container image of a release into a process definition and its bundles. An image that several services use is read only once. */
export class ImageServiceBuilder {
  readonly bundles = new Map<string, ProgramFiles>()
  readonly hints: string[] = []
  readonly #workplace: ImageBuildContext
  readonly #images = new Map<string, UnpackedImage>()
  readonly #unchanged = new Map<TreeFolder, ProgramFiles>()

  constructor(workplace: ImageBuildContext) {
    this.#workplace = workplace
  }

  /**
   * Reads a service's image, bundles its files, and derives the settings of its process.
   * @param earlier the image fields of the same process in the last release, if it was an image
   * @throws InstarError BundleBuildFailed
   */
  async build(service: ImageServiceSpec, earlier: ImageFields | undefined): Promise<BuiltImageService> {
    try {
      return await this.#build(service, earlier)
    } catch (cause) {
      const message = `The image ${service.reference} cannot be released: ${messageOf(cause)}.`
      throw new InstarError('BundleBuildFailed', message, { cause })
    }
  }

  async #build(service: ImageServiceSpec, earlier: ImageFields | undefined): Promise<BuiltImageService> {
    const { reference, platform, overrides } = service
    const key = `${reference} ${platform}`
    const { digest, variants } = this.#images.get(key) ?? (await readImage(reference, this.#workplace, platform))
    this.#images.set(key, { digest, variants })
    const [first, ...others] = variants
    const settings = resolveProcessSettings(first.settings, overrides, first.root)
    // The image must have the same settings on all its platforms, because the signed description of a release holds only one set of settings.
    for (const other of others) {
      const { env, ...rest } = resolveProcessSettings(other.settings, overrides, other.root)
      const both = `${first.platform} and ${other.platform}`
      if (!isSameJson({ ...rest, env: settings.env }, settings))
        throw new Error(
          `its command, check or user differs between ${both}; set them in a compose file, or release one platform`
        )
      const names = Object.keys({ ...env, ...settings.env }).filter(name => env[name] !== settings.env[name])
      if (names.length > 0)
        this.hints.push(`${reference} sets ${names.join(', ')} differently for ${both}. All peers get the first.`)
    }
    if (((findTreeFile(first.root, '/usr/bin/sudo')?.mode ?? 0) & 0o4000) !== 0)
      this.hints.push(`In ${service.name ?? reference}, sudo works only for root: peers ignore the setuid bit.`)
    const files: Record<string, string> = {}
    for (const each of variants) files[each.platform] = await this.#bundle(each.root, service)
    const mounts = this.#resolveMounts(service, Object.keys(first.settings.Volumes ?? {}), first.root, earlier)
    const fills = Object.keys(mounts).filter(path => {
      const hidden = findTreeNode(first.root, resolveTreePath(first.root, path))
      const isBound = service.bound?.some(
        each => findTreeNode(first.root, resolveTreePath(first.root, each)) === hidden
      )
      return mounts[path]?.volume !== undefined && hidden?.kind === 'folder' && hidden.entries.size > 0 && !isBound
    })
    const container = { ...settings.image.container, ...service.container, ...(fills.length > 0 && { fills }) }
    const image = { digest, ...settings.image, container, ...(Object.keys(mounts).length > 0 && { mounts }) }
    return { process: { ...settings, files, image }, exposed: Object.keys(first.settings.ExposedPorts ?? {}) }
  }

  async #bundle(
    original: TreeFolder,
    { reference, files = new Map<string, never>() }: ImageServiceSpec
  ): Promise<string> {
    const root = files.size === 0 ? original : cloneTree(original)
    for (const [path, each] of [...files].sort(([a], [b]) => a.length - b.length)) {
      const names = resolveTreePath(root, path)
      if (names.length === 0) throw new Error(`a mount at ${path} would replace the whole image; choose a folder`)
      setTreeNode(root, names, 'file' in each ? { kind: 'file', content: each, layer: 0 } : cloneTree(each))
    }
    if (!this.#unchanged.has(root)) this.#workplace.progress(`Bundling the files of ${reference}…`)
    const bundled = this.#unchanged.get(root) ?? (await writeImageBundle(root, this.#workplace.newPath()))
    this.#unchanged.set(root, bundled)
    this.bundles.set(bundled.bundle, bundled)
    return bundled.bundle
  }

  /**
   * Adds a volume for each `VOLUME` path of the image that no mount covers. A path keeps its volume from the last release, so that its data
   * is preserved.
   */
  #resolveMounts(
    service: ImageServiceSpec,
    asked: readonly string[],
    root: TreeFolder,
    earlier: ImageFields | undefined
  ): ImageMounts {
    const { name, container } = service
    const real = (path: string): string => `/${resolveTreePath(root, path).join('/')}`
    const mounts = Object.fromEntries(Object.entries(service.mounts ?? {}).map(([path, each]) => [real(path), each]))
    const covered = [...Object.keys(mounts), ...Object.keys(container?.tmpfs ?? {}).map(real)]
    const paths = [...new Set(asked.map(real))].filter(path => !covered.some(each => `${path}/`.startsWith(`${each}/`)))
    const isFirst = name === undefined && earlier === undefined
    for (const path of paths) {
      const isData = isFirst && (paths.length === 1 || path === '/data')
      const volume = earlier?.mounts?.[path]?.volume ?? (isData ? 'data' : toVolumeName(`${name ?? ''}${path}`))
      mounts[path] = { volume, ...omitUndefined({ subpath: earlier?.mounts?.[path]?.subpath }) }
    }
    // If the release is a single image, keep mounting the earlier volumes that the image no longer declares. Without a compose file, the
    // author would have no way to mount that data again.
    for (const [path, { volume }] of Object.entries((name === undefined && earlier?.mounts) || {})) {
      if (volume === undefined || Object.values(mounts).some(each => each.volume === volume)) continue
      mounts[path] = { volume }
      this.hints.push(
        `The image no longer declares a volume at ${path}. The volume ${volume} stays there, with its data.`
      )
    }
    return mounts
  }
}

/** Converts any text to a valid volume name. The result depends only on the text, so it is the same in each release. */
export function toVolumeName(text: string): string {
  const plain = text
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '_')
    .replace(/^_|_$/g, '')
  const name = /^(?!(node|previous|port(_\d+)?|udp_\d+)$)[a-z]/.test(plain)
    ? plain
    : `volume_${plain}`.replace(/_$/, '')
  return name.length <= 32
    ? name
    : `${name.slice(0, 25)}_${createHash('sha256').update(name).digest('hex').slice(0, 6)}`
}
