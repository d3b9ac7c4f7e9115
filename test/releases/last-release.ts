// Installs the last release of Instar and this build as an operator would: from their server archives.

import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { firstReleaseOfMinorVersion, instarVersion, isLaterRelease } from '@instar/formats'
import { afterFile } from '../after-file.js'
import { createHome, releases, run } from './home.js'
import { clone, Installation } from './installation.js'
import { addUnknownFields } from './novelty.js'
import { fastCompression, findOrPackRelease, packArchive } from './released-builds.js'

/** The predecessor of this build: the newest release of an earlier series. Test vectors of this build's own series do not count as such a release. */
export const lastRelease = releases.findLast(each => isLaterRelease(firstReleaseOfMinorVersion(instarVersion), each))!

const made = new Map<string, Promise<string>>()

/** Creates a test's temporary folder, with installations of the last release and of this build. */
export async function createInstallations() {
  const home = await createHome()
  const archive = await buildOncePerFile(lastRelease, work => findOrPackRelease(lastRelease, work))
  return { home, last: await install(archive, home), current: new Installation(clone, home) }
}

/** Unpacks a server archive, and returns it as an installation for the test whose folder is `home`. */
export async function install(archive: string, home: string): Promise<Installation> {
  return new Installation(await buildOncePerFile(archive, work => unpack(archive, work)), home)
}

/** Returns the path of this build's server archive. */
export function currentArchive(): Promise<string> {
  return buildOncePerFile('current', work => packArchive(clone, work))
}

/** Like `currentArchive`, but the build has an extra descriptor field and an extra setting that no real release knows. */
export function archiveWithUnknownFields(): Promise<string> {
  return buildOncePerFile('novel', async work => {
    await addUnknownFields(await unpack(await currentArchive(), work))
    await run('tar', [fastCompression, '-cf', 'novel.tgz', 'instar'], { cwd: work })
    return join(work, 'novel.tgz')
  })
}

/** Runs `make` once for each test file, in a temporary folder that lasts as long as that file runs. */
function buildOncePerFile(key: string, make: (work: string) => Promise<string>): Promise<string> {
  if (!made.has(key)) {
    const work = mkdtemp(join(tmpdir(), 'instar-release-'))
    made.set(key, work.then(make))
    afterFile(async () => {
      made.delete(key)
      await rm(await work, { recursive: true, force: true })
    })
  }
  return made.get(key)!
}

async function unpack(archive: string, work: string): Promise<string> {
  await run('tar', ['-xzf', archive], { cwd: work })
  return join(work, 'instar')
}
