// Builds released versions of Instar from their commits. `scripts/write-vectors.mjs` imports this file without compiling it.

import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { messageOf } from '@instar/formats'
import { clone } from './installation.ts'

/** The commit of each release. Some copies of the repository lack tags. */
export const releaseCommits: Readonly<Record<string, string>> = {
  '0.2.0': 'cb00843b8d7f7d9e859781adceeac4e5d80728aa',
  '0.3.0': 'a6e5bcd01403560e0254bef6f40658d3b399009f',
  '0.4.0': 'a96f5ef2c2ee1d610c4bfef63d6d696eb69bf4f6',
  '0.5.0': '83248a4571567e9e34da386c7029e49c173edcb1',
  '0.6.0': '5afa07380c1bc8f3b8faec2bc07a0d004ceaaf76'
}

/** The option of tar with which tests pack an archive. */
export const fastCompression = '--use-compress-program=gzip -1'

const run = promisify(execFile)

/** Returns the path of a release's server archive. The first call builds it in the folder `work`, and keeps it in `.cache/releases/`. */
export async function findOrPackRelease(release: string, work: string): Promise<string> {
  const cached = join(clone, '.cache/releases', `${commitOf(release)}-${process.platform}-${process.arch}.tgz`)
  if (existsSync(cached)) return cached
  const packed = await packArchive(await findOrBuildRelease(release, work), work)
  // The named clone may have another commit, so keep its archive out of the cache.
  if (process.env[variableOf(release)] !== undefined) return packed
  // Another test file may build the same release at the same time.
  const partial = `${cached}.${process.pid}`
  await mkdir(dirname(cached), { recursive: true })
  await copyFile(packed, partial)
  await rename(partial, cached)
  return cached
}

/** Returns the folder of a built release. It is built in the folder `work`, unless a variable such as `INSTAR_RELEASE_0_6_0` names one. */
export async function findOrBuildRelease(release: string, work: string): Promise<string> {
  const built = process.env[variableOf(release)]
  if (built !== undefined) return built
  const [commit, folder] = [commitOf(release), join(work, 'source')]
  await mkdir(folder)
  try {
    await run('git', ['archive', '--output', `${folder}.tar`, commit], { cwd: clone })
  } catch (cause) {
    const remedy = `run git fetch --unshallow, or set ${variableOf(release)} to a built clone of that release`
    throw new Error(`Cannot find Instar ${release} (${messageOf(cause).trim()}): ${remedy}.`, { cause })
  }
  await run('tar', ['-xf', `${folder}.tar`], { cwd: folder })
  await run('npm', ['run', 'setup'], { cwd: folder })
  return folder
}

/** Packs a built clone into the folder `work` as `npm run pack server` does, but with faster compression. Returns the archive's path. */
export async function packArchive(folder: string, work: string): Promise<string> {
  const script = `import { packServer } from ${JSON.stringify(join(folder, 'scripts/pack-server.mjs'))}
    console.log(packServer(process.cwd(), ['${fastCompression}']))`
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', script], { cwd: work })
  return join(work, stdout.trim())
}

function commitOf(release: string): string {
  const commit = releaseCommits[release]
  if (commit === undefined) throw new Error(`Add the commit of Instar ${release} to test/releases/released-builds.ts.`)
  return commit
}

function variableOf(release: string): string {
  return `INSTAR_RELEASE_${release.replaceAll('.', '_')}`
}
