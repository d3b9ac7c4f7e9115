import { bundleChunkBytes } from '@instar/formats'

/** The overlap between two chunks of a file. A path that spans both chunks is found if it is no longer than this. */
const overlapBytes = 1024

/**
 * Finds the files of a release that contain the absolute path of their build folder, as the scripts of a conda environment do. Such a
 * release may work only on its author's machine, where it would use unsigned files.
 */
export class HardcodedBuildPathScanner {
  readonly #folders: readonly string[]
  readonly #found = new Map<string, string>()
  readonly #interpreters = new Map<string, string>()

  /** @param folders the absolute paths of the release's current location */
  constructor(folders: readonly string[]) {
    this.#folders = [...new Set(folders)]
  }

  /** Returns a function that scans one file. Call it with each chunk of the file, in order. */
  createFileScanner(path: string): (chunk: Buffer) => void {
    let tail: Buffer | undefined
    return chunk => {
      const isScript = tail === undefined && chunk[0] === 0x23
      const interpreter = isScript ? /^#! ?(\/\S+)/.exec(chunk.toString('utf8', 0, 512))?.[1] : undefined
      if (interpreter !== undefined) this.#interpreters.set(path, interpreter)
      const seam = tail && Buffer.concat([tail, chunk.subarray(0, overlapBytes)])
      const named = this.#folders.find(folder => containsPath(chunk, folder) || (seam && containsPath(seam, folder)))
      if (named !== undefined) this.#found.set(path, named)
      if (chunk.byteLength === bundleChunkBytes) tail = Buffer.from(chunk.subarray(-overlapBytes))
    }
  }

  /** Maps each file that contains a build path to that path. @param paths all files and links of the release */
  collectMatches(paths: ReadonlySet<string>): ReadonlyMap<string, string> {
    // If a release was packed or moved, its build folder differs from its current location. A script's `#!` line reveals the build folder
    // if the interpreter is part of the release.
    for (const [path, interpreter] of this.#interpreters) {
      const names = interpreter.split('/')
      const depth = names.findIndex((_, i) => i < names.length - 1 && paths.has(names.slice(i).join('/')))
      const folder = names.slice(0, Math.max(0, depth)).join('/')
      if (!['', '/usr', '/usr/local'].includes(folder)) this.#found.set(path, folder)
    }
    return this.#found
  }
}

/** Whether the bytes contain a folder's path. Only complete names match, so `/app` matches neither `src/app` nor `/apple`. */
function containsPath(bytes: Buffer, folder: string): boolean {
  const isInName = (at: number): boolean => /[\w.-]/.test(String.fromCharCode(bytes[at] ?? 0))
  for (let at = bytes.indexOf(folder); at >= 0; at = bytes.indexOf(folder, at + 1))
    if (!isInName(at - 1) && !isInName(at + Buffer.byteLength(folder))) return true
  return false
}
