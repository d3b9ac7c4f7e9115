import { existsSync } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { InstarError, bundlesOfVersion } from '@instar/core'
import type { Workplace } from '@instar/images'
import { buildClass } from '../authoring/build-class.js'
import { programFilesAt, sourceAt, withWorkplace, type NamedSource } from '../authoring/program-images.js'
import { uploadBundles } from '../authoring/upload-bundles.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { isFolder } from '../files.js'
import type { Io } from '../io.js'
import { addDryRunOption, type PeerOptions, type WriteOptions } from '../options/global.js'
import { readTrust } from '../trust/read-trust.js'

export function addPeerAddBundle(peer: Command): void {
  const command = peer
    .command('add-bundle')
    .argument(
      '<path>',
      "a module, a program's folder, .tar.gz, image or compose file, or the folder --out of a release"
    )
    .summary('give a peer the code of a published version')
    .description(
      'Use this if a peer needs the code of an old version that no other peer has any more. The peer accepts only code that a signed version names, so you need no keys. Other peers can then fetch the code from this one. A module must have the same file name, source and dependencies as at its release, and needs the same release of Instar. The folder --out of instar release keeps the built modules, but not the files of programs.'
    )
    .examples('instar peer add-bundle ./gitea-1.25.4', 'instar peer add-bundle ./v2.ts')
    .run(addBundle)
  addDryRunOption(command)
}

async function addBundle(io: Io, path: string, options: PeerOptions & WriteOptions): Promise<void> {
  const { log } = await withPeer(options, io, client => readTrust(client, io.now()))
  const dryRun = options.dryRun === true
  await withWorkplace(io, async workplace => {
    const folder = await bundlesIn(await sourceAt(path, io.cwd), workplace)
    const bundles = (await readdir(folder)).flatMap(bundle => {
      const user = log.find(({ descriptor }) => bundlesOfVersion(descriptor).includes(bundle))
      return user === undefined ? [] : [{ bundle, version: user.version }]
    })
    if (bundles.length === 0)
      throw new InstarError(
        'BadInput',
        `${path} is not the code of any published version: give a program's released folder, a module under its original name, or the folder --out of the module's release.`
      )
    const ids = bundles.map(each => each.bundle)
    if (!dryRun) await withPeer(options, io, client => uploadBundles(client, ids, folder, () => undefined), 'endless')
    io.result({ dryRun, bundles }, () =>
      bundles.map(
        each => `${dryRun ? 'Would add' : 'Added'} the bundle ${each.bundle.slice(0, 12)}… of version ${each.version}.`
      )
    )
  })
}

/** Returns a folder with all bundles of a path, each under its id. Bundles that must be built go to the workplace. */
async function bundlesIn(source: NamedSource, workplace: Workplace): Promise<string> {
  const { kind, path } = source
  if (existsSync(join(path, 'descriptor.json')) && isFolder(join(path, 'bundles'))) return join(path, 'bundles')
  const { writeBundle, writeProgramFiles } = await import('@instar/bundler')
  const scratch = workplace.newPath()
  await mkdir(scratch)
  const module = kind === 'module' ? await buildClass(path) : undefined
  if (module !== undefined) await writeBundle(join(scratch, module.built.bundle), module.built)
  const programs = module === undefined ? await programFilesAt(source, workplace) : (module.builtProgram?.bundles ?? [])
  for (const files of programs) await writeProgramFiles(join(scratch, files.bundle), files)
  return scratch
}
