// Finds the last release of Instar, and installs it as an operator would: from its server archive.

import { mkdtempSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarVersion, isLaterRelease, messageOf, seriesOf } from '@instar/core'
import { afterAll } from 'vitest'
import { createHome, releases, run, vectors } from './home.js'
import { clone, Installation } from './installation.js'

/** The predecessor of this build: the newest release of an earlier series. The vectors of this build's own series do not count. */
export const lastRelease = releases.findLast(each => isLaterRelease(seriesOf(instarVersion), each))!

const work = mkdtempSync(join(tmpdir(), 'instar-last-'))
afterAll(() => rm(work, { recursive: true, force: true }))

let installed: Promise<string> | undefined
let packed: Promise<string> | undefined

/** Creates the folder of a test, with the commands of the last release and of this build. */
export async function createInstallations() {
  const home = await createHome()
  return {
    home,
    last: new Installation(await (installed ??= installLast()), home),
    current: new Installation(clone, home)
  }
}

/** Returns the path of this build's server archive. */
export function currentArchive(): Promise<string> {
  return (packed ??= pack(clone))
}

async function installLast(): Promise<string> {
  const archive = await pack(process.env['INSTAR_LAST_RELEASE'] ?? (await buildLast()))
  await run('tar', ['-xzf', archive], { cwd: work })
  return join(work, 'instar')
}

/** Does what `npm run pack server` does in a clone, with a faster compression. */
async function pack(folder: string): Promise<string> {
  const script = `import { packServer } from ${JSON.stringify(join(folder, 'scripts/pack-server.mjs'))}
    console.log(packServer(process.cwd(), ['--use-compress-program=gzip -1']))`
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', script], { cwd: work })
  return join(work, stdout.trim())
}

/** A release is the commit that last wrote its vectors. Tags would not survive every copy of the repository. */
async function buildLast(): Promise<string> {
  const git = async (...words: string[]) => (await run('git', words, { cwd: clone })).stdout.trim()
  const folder = join(work, 'source')
  await mkdir(folder)
  try {
    const commit = await git('log', '-1', '--format=%H', '--', join(vectors, lastRelease))
    if (commit === '') throw new Error('no commit has its vectors')
    // In a shallow clone, the oldest commit seems to have written every file.
    if ((await git('rev-parse', '--is-shallow-repository')) === 'true') throw new Error('the clone is shallow')
    await git('archive', '--output', `${folder}.tar`, commit)
  } catch (cause) {
    const remedy = 'run git fetch --unshallow, or set INSTAR_LAST_RELEASE to a built clone of that release'
    throw new Error(`Cannot find Instar ${lastRelease} (${messageOf(cause).trim()}): ${remedy}.`, { cause })
  }
  await run('tar', ['-xf', `${folder}.tar`], { cwd: folder })
  await run('npm', ['run', 'setup'], { cwd: folder })
  return folder
}
