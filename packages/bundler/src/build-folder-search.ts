import { chunkBytes } from '@instar/core'

/** A path can begin in one chunk and end in the next. The search finds it if it has at most this length. */
const seamBytes = 1024

/**
 * Finds the files of a release that name the folder in which they were built, as the scripts of a conda environment do. Such a release
 * may run only on its author's machine, and from files that are not signed.
 */
export class BuildFolderSearch {
  readonly #folders: readonly string[]
  readonly #found = new Map<string, string>()
  readonly #interpreters = new Map<string, string>()

  /** @param folders the absolute paths under which the release lies now */
  constructor(folders: readonly string[]) {
    this.#folders = [...new Set(folders)]
  }

  /** Returns a function that must get the chunks of one file, in their order. */
  inFile(path: string): (chunk: Buffer) => void {
    let tail: Buffer | undefined
    return chunk => {
      const isScript = tail === undefined && chunk[0] === 0x23
      const interpreter = isScript ? /^#! ?(\/\S+)/.exec(chunk.toString('utf8', 0, 512))?.[1] : undefined
      if (interpreter !== undefined) this.#interpreters.set(path, interpreter)
      const seam = tail && Buffer.concat([tail, chunk.subarray(0, seamBytes)])
      const named = this.#folders.find(folder => containsPath(chunk, folder) || (seam && containsPath(seam, folder)))
      if (named !== undefined) this.#found.set(path, named)
      if (chunk.byteLength === chunkBytes) tail = Buffer.from(chunk.subarray(-seamBytes))
    }
  }

  /** Maps each such file to the folder that it names. @param paths all files and links of the release */
  result(paths: ReadonlySet<string>): ReadonlyMap<string, string> {
    // A packed or moved release was built elsewhere. A script shows that place if the release contains the script's interpreter.
    for (const [path, interpreter] of this.#interpreters) {
      const names = interpreter.split('/')
      const depth = names.findIndex((_, i) => i < names.length - 1 && paths.has(names.slice(i).join('/')))
      const folder = names.slice(0, Math.max(0, depth)).join('/')
      if (!['', '/usr', '/usr/local'].includes(folder)) this.#found.set(path, folder)
    }
    return this.#found
  }
}

/** Matches only whole names, so `/app` is in neither `src/app` nor `/apple`. */
function containsPath(bytes: Buffer, folder: string): boolean {
  const isInName = (at: number): boolean => /[\w.-]/.test(String.fromCharCode(bytes[at] ?? 0))
  for (let at = bytes.indexOf(folder); at >= 0; at = bytes.indexOf(folder, at + 1))
    if (!isInName(at - 1) && !isInName(at + Buffer.byteLength(folder))) return true
  return false
}
