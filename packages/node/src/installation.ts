import { readFileSync, statSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { crc32 } from 'node:zlib'
import { childModule } from '@instar/host'

/** The folder of the unpacked archive or the clone from which this process runs. A package of npm has another layout. */
export const installationFolder = fileURLToPath(new URL('../../..', import.meta.url))

/** These files tell two builds of Instar apart: by the number of the release, and by the code that the next host would run. */
const files = [new URL('../package.json', import.meta.url), childModule]

let known: { readonly times: string; readonly checksums: string } | undefined
const checksumsAtStart = checksums()

/** Whether the files of Instar have been updated or removed since this process started. */
export function isInstarReplaced(): boolean {
  return checksums() !== checksumsAtStart
}

/** Returns a sentence for the operator if the peer must restart to match its files. */
export function installationProblem(): string | undefined {
  return isInstarReplaced()
    ? 'Instar was updated or moved on this machine, so no upgrade starts: restart this peer, or put the files of Instar back'
    : undefined
}

function checksums(): string | undefined {
  try {
    const times = files.map(file => statSync(file, { throwIfNoEntry: false })?.ctimeMs)
    if (times.includes(undefined)) return undefined
    if (known?.times !== times.join())
      known = { times: times.join(), checksums: files.map(file => crc32(readFileSync(file))).join() }
  } catch {
    // A failed read, for example with too many open files, proves no change. The next call reads again.
  }
  return known?.checksums
}
