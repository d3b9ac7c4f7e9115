import { readFileSync, statSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import { hostScriptPath } from '@instar/host'

/**
 * The root folder of the Instar installation that this process runs: an unpacked archive or a git clone. An npm package has another layout,
 * so this path does not apply there.
 */
export const installationFolder = fileURLToPath(new URL('../../..', import.meta.url))

/**
 * The files whose checksums identify a build of Instar: `package.json` with the release number, and the module that the next host process
 * would run.
 */
const fingerprintFiles = [new URL('../package.json', import.meta.url), hostScriptPath]

let cachedChecksums: { readonly times: string; readonly checksums: string } | undefined
const checksumsAtStart = computeChecksums()

/** Whether the files of Instar have been updated or removed since this process started. */
export function hasInstallationChanged(): boolean {
  return computeChecksums() !== checksumsAtStart
}

/** Returns a message for the operator if Instar's files have changed since the start, so that the peer must restart. */
export function findInstallationProblem(): string | undefined {
  return hasInstallationChanged()
    ? 'Instar was updated or moved on this machine, so no upgrade starts: restart this peer, or put the files of Instar back'
    : undefined
}

function computeChecksums(): string | undefined {
  try {
    const times = fingerprintFiles.map(file => statSync(file, { throwIfNoEntry: false })?.ctimeMs)
    if (times.includes(undefined)) return undefined
    if (cachedChecksums?.times !== times.join())
      cachedChecksums = {
        times: times.join(),
        checksums: fingerprintFiles.map(file => crc32(readFileSync(file))).join()
      }
  } catch {
    // A failed read, for example with too many open files, does not mean that the files have changed. The next call reads them again.
  }
  return cachedChecksums?.checksums
}
