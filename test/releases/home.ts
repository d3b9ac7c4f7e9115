import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'
import { stopPeers } from './installation.js'

export const run = promisify(execFile)

export const vectors = join(import.meta.dirname, 'vectors')

/** All releases of Instar, oldest first. */
export const releases = readdirSync(vectors).sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))

/** The releases whose data directories and upgrades this build refuses. No converter exists for the formats from before 0.2.0. */
export const refusedReleases = ['0.1.0']

/** The releases whose stored data this build must open. */
export const supportedReleases = releases.filter(each => !refusedReleases.includes(each))

/** The releases whose vectors have each kind of bundle. */
export const releasesWithBundles = releases.slice(releases.indexOf('0.6.0'))

/** Creates a temporary folder for the running test. When the test ends, its peers stop and the folder is removed. */
export async function createHome(): Promise<string> {
  const home = await mkdtemp(join(tmpdir(), 'instar-'))
  onTestFinished(async () => {
    await stopPeers()
    await rm(home, { recursive: true, force: true })
  })
  return home
}
