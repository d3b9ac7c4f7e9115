import { chunkBytes, InstarError, parseManifest, type ManifestFile } from '@instar/core'
import type { BundleStore, PartialBundle } from '@instar/network/store'
import type { BundleState } from '../schema/control-types.js'

const uploadsMax = 16
/** The response to each file upload lists at most this many missing files, because a program can have tens of thousands of files. */
const namedPerFileMax = 10

/** The operations of {@link PeerControl} for uploading bundles. Each part of a file is verified before it is stored. */
export class BundleUpload {
  readonly #store: BundleStore
  readonly #uploads = new Map<string, PartialBundle>()

  constructor(store: BundleStore) {
    this.#store = store
  }

  async bundle(id: string): Promise<BundleState> {
    return this.#stateOf(id)
  }

  async putManifest(id: string, manifest: Uint8Array): Promise<BundleState> {
    const read = parseManifest(manifest, id)
    if (read.verdict !== 'accept')
      throw new InstarError('BundleInvalid', `This is not the manifest of the bundle: ${read.detail}.`)
    if (this.#store.has(id) || this.#uploads.has(id)) return this.#stateOf(id)
    if (this.#uploads.size >= uploadsMax)
      throw new InstarError('BundleInvalid', `${uploadsMax} bundles are being uploaded; finish one of them first.`)
    const upload = await this.#store.openPartial(manifest)
    this.#uploads.set(id, upload)
    await this.#finishWhenWhole(id, upload)
    return this.#stateOf(id)
  }

  async putFile(id: string, path: string, bytes: AsyncIterable<Uint8Array>): Promise<BundleState> {
    if (this.#store.has(id)) return this.#stateOf(id)
    const upload = this.#uploads.get(id)
    if (upload === undefined)
      throw new InstarError('BundleInvalid', `Upload the manifest of bundle ${id} before its files.`)
    const file = upload.file(path)
    if (file === undefined) throw new InstarError('BundleInvalid', `The manifest names no file ${path}.`)
    await writeChunks(upload, file, bytes)
    await this.#finishWhenWhole(id, upload)
    return this.#stateOf(id, namedPerFileMax)
  }

  #stateOf(id: string, namedMax = Infinity): BundleState {
    const missing: string[] = []
    for (const path of this.#uploads.get(id)?.missingByFile.keys() ?? []) if (missing.push(path) >= namedMax) break
    return { id, complete: this.#store.has(id), missing }
  }

  async #finishWhenWhole(id: string, upload: PartialBundle): Promise<void> {
    if (upload.missingBytes() > 0 || this.#uploads.get(id) !== upload) return
    this.#uploads.delete(id)
    await upload.finish()
  }
}

/** Writes a file in parts (chunks) while it arrives. Keeps at most one part in memory. */
async function writeChunks(upload: PartialBundle, file: ManifestFile, bytes: AsyncIterable<Uint8Array>): Promise<void> {
  const missing = upload.missingByFile.get(file.path)
  let index = 0
  for await (const chunk of toChunks(bytes, file)) {
    const place = missing?.get(index)
    if (place !== undefined && !(await upload.write(place, chunk))) throw wrongFile(file, `chunk ${index} differs`)
    index++
  }
  // The file is truncated: the chunks received were valid, but the manifest lists more (R19).
  if (index < file.chunks.length) throw wrongFile(file, 'it is shorter than in the manifest')
}

async function* toChunks(bytes: AsyncIterable<Uint8Array>, file: ManifestFile): AsyncGenerator<Uint8Array> {
  const chunk = Buffer.alloc(Math.min(chunkBytes, file.bytes))
  let filled = 0
  let total = 0
  for await (let part of bytes) {
    total += part.byteLength
    if (total > file.bytes) throw wrongFile(file, 'it is longer than in the manifest')
    while (part.byteLength > 0) {
      const taken = Math.min(part.byteLength, chunk.byteLength - filled)
      chunk.set(part.subarray(0, taken), filled)
      filled += taken
      part = part.subarray(taken)
      if (filled < chunk.byteLength) continue
      yield new Uint8Array(chunk)
      filled = 0
    }
  }
  if (filled > 0) yield new Uint8Array(chunk.subarray(0, filled))
}

function wrongFile(file: ManifestFile, flaw: string): InstarError {
  return new InstarError('BundleInvalid', `The file ${file.path} does not match the manifest: ${flaw}.`)
}
