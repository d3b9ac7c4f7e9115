// Builds released versions of Instar, and installs them as an operator would: from their server archives.

import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { firstReleaseOfMinorVersion, instarVersion, isLaterRelease, messageOf } from '@instar/formats'
import { afterFile } from '../after-file.js'
import { createHome, releases, run } from './home.js'
import { clone, Installation } from './installation.js'
import { addUnknownFields } from './novelty.js'

/** The predecessor of this build: the newest release of an earlier series. Test vectors of this build's own series do not count as such a release. */
export const lastRelease = releases.findLast(each => isLaterRelease(firstReleaseOfMinorVersion(instarVersion), each))!

const fastCompression = '--use-compress-program=gzip -1'
const made = new Map<string, Promise<string>>()

/** Creates a test's temporary folder, with installations of the last release and of this build. */
export async function createInstallations() {
  const home = await createHome()
  return { home, last: await install(await releasedArchive(lastRelease), home), current: new Installation(clone, home) }
}

/** Unpacks a server archive, and returns it as an installation for the test whose folder is `home`. */
export async function install(archive: string, home: string): Promise<Installation> {
  return new Installation(await buildOncePerFile(archive, work => unpack(archive, work)), home)
}

/** Returns the path of this build's server archive. */
export function currentArchive(): Promise<string> {
  return buildOncePerFile('current', work => pack(clone, work))
}

/** Like `currentArchive`, but the build has an extra descriptor field and an extra setting that no real release knows. */
export function archiveWithUnknownFields(): Promise<string> {
  return buildOncePerFile('novel', async work => {
    await addUnknownFields(await unpack(await currentArchive(), work))
    await run('tar', [fastCompression, '-cf', 'novel.tgz', 'instar'], { cwd: work })
    return join(work, 'novel.tgz')
  })
}

/** Returns the path of a release's server archive. A variable such as `INSTAR_RELEASE_0_4_0` can name a built clone of the release. */
export function releasedArchive(release: string): Promise<string> {
  return buildOncePerFile(release, async work => pack(await findOrBuild(release, work), work))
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

/** Packs a server archive as `npm run pack server` does, but with faster compression. */
async function pack(folder: string, work: string): Promise<string> {
  const script = `import { packServer } from ${JSON.stringify(join(folder, 'scripts/pack-server.mjs'))}
    console.log(packServer(process.cwd(), ['${fastCompression}']))`
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', script], { cwd: work })
  return join(work, stdout.trim())
}

/** The commit of each release. Some copies of the repository lack tags. */
const commits: Readonly<Record<string, string>> = {
  '0.2.0': 'cb00843b8d7f7d9e859781adceeac4e5d80728aa',
  '0.3.0': 'a6e5bcd01403560e0254bef6f40658d3b399009f',
  '0.4.0': 'a96f5ef2c2ee1d610c4bfef63d6d696eb69bf4f6',
  '0.5.0': '83248a4571567e9e34da386c7029e49c173edcb1',
  '0.6.0': '5afa07380c1bc8f3b8faec2bc07a0d004ceaaf76'
}

/** Returns the folder of a built release, and builds it from Git if no variable names one. */
async function findOrBuild(release: string, work: string): Promise<string> {
  const variable = `INSTAR_RELEASE_${release.replaceAll('.', '_')}`
  const built = process.env[variable]
  if (built !== undefined) return built
  const commit = commits[release]
  if (commit === undefined) throw new Error(`Add the commit of Instar ${release} to last-release.ts.`)
  const folder = join(work, 'source')
  await mkdir(folder)
  try {
    await run('git', ['archive', '--output', `${folder}.tar`, commit], { cwd: clone })
  } catch (cause) {
    const remedy = `run git fetch --unshallow, or set ${variable} to a built clone of that release`
    throw new Error(`Cannot find Instar ${release} (${messageOf(cause).trim()}): ${remedy}.`, { cause })
  }
  await run('tar', ['-xf', `${folder}.tar`], { cwd: folder })
  await run('npm', ['run', 'setup'], { cwd: folder })
  return folder
}
