import { bundleChunkBytes, InstarError } from '@instar/formats'
import {
  hashBundleBytes,
  listFileChunks,
  type BundleStore,
  type ChunkRef,
  type PartialBundle
} from '@instar/network/store'
import { maybeRunBufferGc } from '@instar/rpc'
import type { BundleUploadStatus } from '../schema/control-types.js'

const uploadsMax = 16
/** The response to each file upload lists at most this many missing files, because a program can have tens of thousands of files. */
const listedMissingFilesMax = 10

/** The operations of {@link PeerControl} for uploading bundles. Each part of a file is verified before it is stored. */
export class BundleUploadHandler {
  readonly #store: BundleStore
  readonly #uploads = new Map<string, PartialBundle>()

  constructor(store: BundleStore) {
    this.#store = store
  }

  /**
   * Returns the upload status of a bundle. A stored bundle is verified first. Otherwise a damaged bundle would look complete, and the
   * `instar` command would skip the upload or download that replaces it.
   */
  async bundle(id: string): Promise<BundleUploadStatus> {
    await this.#store.setAsideIfDamaged(id)
    return this.#stateOf(id)
  }

  async putManifest(id: string, manifest: Uint8Array): Promise<BundleUploadStatus> {
    if (hashBundleBytes(manifest) !== id)
      throw new InstarError('BundleInvalid', `This is not the manifest of the bundle ${id}.`)
    if (this.#store.has(id)) return this.#stateOf(id)
    // Drop the uploads that are no longer open. The periodic cleanup may have removed an interrupted upload, or a download may have
    // completed the same bundle.
    for (const each of this.#uploads.keys()) if (!this.#store.isOpen(each)) this.#uploads.delete(each)
    if (this.#uploads.size >= uploadsMax && !this.#uploads.has(id))
      throw new InstarError('BundleInvalid', `${uploadsMax} bundles are being uploaded; finish one of them first.`)
    const upload = await this.#store.openPartial(manifest)
    this.#uploads.set(id, upload)
    await this.#finishIfComplete(id, upload)
    return this.#stateOf(id)
  }

  putFile(id: string, path: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> {
    return this.#put(id, bytes, upload => {
      const file = upload.file(path)
      if (file !== undefined) return listFileChunks(file)
      throw new InstarError('BundleInvalid', `The manifest names no file ${path}.`)
    })
  }

  putFiles(id: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleUploadStatus> {
    return this.#put(id, bytes, upload => upload.chunks)
  }

  async #put(
    id: string,
    bytes: AsyncIterable<Uint8Array>,
    refsOf: (upload: PartialBundle) => readonly ChunkRef[]
  ): Promise<BundleUploadStatus> {
    if (this.#store.has(id)) return this.#stateOf(id)
    const upload = this.#uploads.get(id)
    if (upload === undefined)
      throw new InstarError('BundleInvalid', `Upload the manifest of bundle ${id} before its files.`)
    await writeChunks(upload, refsOf(upload), bytes)
    await this.#finishIfComplete(id, upload)
    return this.#stateOf(id, listedMissingFilesMax)
  }

  #stateOf(id: string, namedMax = Infinity): BundleUploadStatus {
    return { id, complete: this.#store.has(id), missing: this.#uploads.get(id)?.listMissingFiles(namedMax) ?? [] }
  }

  async #finishIfComplete(id: string, upload: PartialBundle): Promise<void> {
    if (upload.missingBytes() > 0 || this.#uploads.get(id) !== upload) return
    this.#uploads.delete(id)
    await upload.finish()
  }
}

/** Writes the incoming bytes into the upload, as the chunks that `refs` lists. Keeps at most one chunk in memory. */
async function writeChunks(
  upload: PartialBundle,
  refs: readonly ChunkRef[],
  bytes: AsyncIterable<Uint8Array>
): Promise<void> {
  const chunk = Buffer.alloc(bundleChunkBytes)
  let [index, filled] = [0, 0]
  for await (let part of bytes) {
    maybeRunBufferGc(part.byteLength, 'memory')
    while (part.byteLength > 0) {
      const ref = refs[index]
      const taken = Math.min(part.byteLength, (ref?.bytes ?? 0) - filled)
      if (ref === undefined || (index === refs.length - 1 && taken < part.byteLength))
        throw createFileMismatchError(refs.at(-1), 'it is longer than in the manifest')
      chunk.set(part.subarray(0, taken), filled)
      filled += taken
      part = part.subarray(taken)
      if (filled < ref.bytes) continue
      if (!(await upload.write(ref, chunk.subarray(0, filled))))
        throw createFileMismatchError(ref, `chunk ${ref.chunk} differs`)
      filled = 0
      index++
    }
  }
  if (index < refs.length) throw createFileMismatchError(refs[index], 'it is shorter than in the manifest')
}

function createFileMismatchError(ref: ChunkRef | undefined, problem: string): InstarError {
  const file = ref === undefined ? 'An empty file' : `The file ${ref.path}`
  return new InstarError('BundleInvalid', `${file} does not match the manifest: ${problem}.`)
}
