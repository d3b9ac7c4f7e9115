import { existsSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { computeOciDigest } from './image-documents.js'
import { applyLayer, createTreeFolder, findTreeFile } from './file-tree.js'
import { streamTarEntries } from './tar-file.js'
import { type ImageBuildContext, runExternalTool } from './build-context.js'

/** A source of images: an OCI layout, an archive or a registry. The data that it returns is not verified yet. */
export interface ImageStore {
  /** Returns an index or a manifest, if the store has it. */
  readonly manifest: (digest: string) => Promise<Buffer | undefined>
  /** Makes the blobs of a manifest available on disk. Returns a function that maps the digest of its configuration or a layer to a file. */
  readonly blobs: (manifest: string) => Promise<(digest: string) => string | undefined>
}

/** An image source on the local disk: an OCI layout or an unpacked archive. */
export interface LocalImageStore extends ImageStore {
  readonly fileAt: (path: string) => string | undefined
}

/** The prefix of a reference to an image in a registry. */
export const registryPrefix = 'docker://'

/** Splits `./layout:tag` or `./layout@sha256:…` into the path and the name of one image in it. */
export function splitImageReference(reference: string): { readonly path: string; readonly name?: string } {
  for (const { index } of existsSync(reference) ? [] : reference.matchAll(/[:@]/g))
    if (existsSync(reference.slice(0, index)))
      return { path: reference.slice(0, index), name: reference.slice(index + 1) }
  return { path: reference }
}

/** Whether an absolute path or an address names an image, rather than a module or the files of a program. */
export async function isImageReference(reference: string): Promise<boolean> {
  if (reference.startsWith(registryPrefix)) return true
  const { path } = splitImageReference(reference)
  if (existsSync(join(path, 'oci-layout')) || path.endsWith('.tar')) return true
  if (!/\.(tar\.gz|tgz|tar\.zst)$/.test(path)) return false
  // The output of `docker save | gzip` has the same suffix as the archive of a program. The name of the first file in the archive tells them apart.
  try {
    for await (const { header, names } of streamTarEntries(path))
      if (header.type !== 'directory' && !/^(index\.json|manifest\.json|repositories)$/.test(names.join('/')))
        return /^(oci-layout$|(blobs\/sha256\/|sha256:)?[0-9a-f]{64}\b)/.test(names.join('/'))
  } catch {
    // Treat a missing or damaged file as not being an image. The caller then reads it as a program's archive, and that step reports the error.
  }
  return false
}

/** Opens an OCI layout folder, or unpacks an image archive. */
export async function openLocalImageStore(path: string, workplace: ImageBuildContext): Promise<LocalImageStore> {
  const found = statSync(path, { throwIfNoEntry: false })
  if (found === undefined) throw new Error('there is no such file or folder; correct the path')
  const tree = createTreeFolder()
  if (!found.isDirectory()) {
    workplace.progress(`Reading ${path}…`)
    await applyLayer(tree, { file: path }, 1, workplace)
  }
  const fileAt = (name: string): string | undefined => {
    if (!found.isDirectory()) return findTreeFile(tree, name)?.file
    return !name.split('/').includes('..') && existsSync(join(path, name)) ? join(path, name) : undefined
  }
  const blob = (digest: string): string | undefined => fileAt(`blobs/${digest.replace(':', '/')}`)
  const manifest = async (digest: string): Promise<Buffer | undefined> => {
    const file = blob(digest)
    return file === undefined ? undefined : readImageDocumentFile(file)
  }
  return { fileAt, manifest, blobs: () => Promise.resolve(blob) }
}

/** Reads a file that should be a small JSON document. */
export function readImageDocumentFile(file: string): Promise<Buffer> {
  if (statSync(file).size > 16 * 1024 ** 2) throw new Error('one of its documents has more than 16 MiB')
  return readFile(file)
}

/**
 * Resolves an image name to its digest at a registry, through skopeo. All further requests use digests, so a tag that moves meanwhile
 * cannot mix two images.
 */
export async function openImageRegistry(
  reference: string,
  { env, newPath, progress }: ImageBuildContext
): Promise<ImageStore & { readonly digest: string }> {
  const [, repository = '', tag = '', pinned] = /^(.*?)(:[\w.-]+)?(?:@(.*))?$/.exec(reference) ?? []
  // Like Docker, accept a registry without TLS on this machine.
  const isLocal = /^docker:\/\/(localhost|127(\.\d+){3}|\[::1\])[:/]/.test(reference)
  const skopeo = async (...args: string[]): Promise<Buffer> => {
    const out = await runExternalTool(['skopeo', ...args], { env })
    if (out === undefined) throw new Error('skopeo is missing; install it, or release the archive of `docker save`')
    return out
  }
  const inspect = (name: string) => skopeo('inspect', '--raw', ...(isLocal ? ['--tls-verify=false'] : []), name)
  progress(`Looking up ${reference}…`)
  // If the reference has both a tag and a digest, pass only the digest, because skopeo rejects the combination.
  const top = await inspect(repository + (pinned === undefined ? tag : `@${pinned}`))
  return {
    digest: pinned ?? computeOciDigest(top),
    manifest: digest => (digest === computeOciDigest(top) ? Promise.resolve(top) : inspect(`${repository}@${digest}`)),
    async blobs(manifest) {
      const folder = newPath()
      const flags = isLocal ? ['--src-tls-verify=false'] : []
      await skopeo('copy', '--quiet', ...flags, `${repository}@${manifest}`, `dir:${folder}`)
      return digest => [join(folder, digest.slice('sha256:'.length))].find(existsSync)
    }
  }
}
