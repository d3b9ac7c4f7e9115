import { createHash, hash } from 'node:crypto'
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { setImmediate } from 'node:timers/promises'
import { chunkBytes, type Manifest, type ManifestFile } from '@instar/core'

/** Creates the manifest of a bundle with one file. It lists the size and the hash of the file, and the hash of every chunk. */
export function manifestOf(path: string, bytes: Uint8Array): Manifest {
  const chunks = []
  for (let from = 0; from < bytes.byteLength; from += chunkBytes)
    chunks.push(sha256(bytes.subarray(from, from + chunkBytes)))
  return { format: 1, files: [{ path, bytes: bytes.byteLength, sha256: sha256(bytes), chunks }] }
}

const pauseEveryMs = 20
let pausedMs = 0
/** All calls share this buffer. That is safe, because no call awaits between reading a chunk and using its bytes. */
const buffer = Buffer.allocUnsafeSlow(chunkBytes)

/** Returns the size and the hashes of a file. Holds only one chunk in memory. Its buffer is reused, so `onChunk` must not retain it. */
export async function hashFile(
  path: string,
  onChunk?: (chunk: Buffer) => void,
  knownSize?: number
): Promise<Pick<ManifestFile, 'bytes' | 'sha256' | 'chunks'>> {
  // Synchronous calls are much faster for thousands of small files. Yielding to the event loop regularly lets the process react to Ctrl-C.
  const file = openSync(path, 'r')
  try {
    const size = knownSize ?? fstatSync(file).size
    const whole = size > chunkBytes ? createHash('sha256') : undefined
    const chunks = []
    for (let from = 0; from < size; from += chunkBytes) {
      const chunk = buffer.subarray(0, size - from)
      const bytesRead = readSync(file, chunk, 0, chunk.byteLength, from)
      if (bytesRead < chunk.byteLength) throw new Error(`${path} changed while it was read`)
      whole?.update(chunk)
      chunks.push(sha256(chunk))
      onChunk?.(chunk)
      if (performance.now() - pausedMs < pauseEveryMs) continue
      await setImmediate()
      pausedMs = performance.now()
    }
    return { bytes: size, sha256: whole?.digest('hex') ?? chunks[0] ?? sha256(new Uint8Array()), chunks }
  } finally {
    closeSync(file)
  }
}

/** Returns the SHA-256 hash as hexadecimal text. For large files, this is twenty times faster than the function in the core package. */
export function sha256(bytes: Uint8Array): string {
  return hash('sha256', bytes)
}
