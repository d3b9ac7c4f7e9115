import { cp, mkdir, readdir, writeFile } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { InstarError } from '@instar/core'
import type { Command } from '../command.js'
import { addDryRunOption, addJsonOption, type JsonOptions, type WriteOptions } from '../options/common.js'
import { findPackage, packPackage } from '../project/pack-package.js'
import { projectSettings } from '../project/project-settings.js'

/** The project template that this command copies. It is compiled with this package, which catches type errors in the template. */
const skeleton = fileURLToPath(new URL('../../src/skeleton/', import.meta.url))
const sources = ['counter.ts', 'counter-with-history.ts', 'counter-with-history.specification.ts', 'counter-test.ts']

export function addUpgradeNew(upgrade: Command): void {
  const command = upgrade
    .command('new')
    .argument('[folder]', 'a new or empty folder', '.')
    .summary('create an example project')
    .description(
      "Creates a small, commented project as a starting point for your own service. The project contains a class, an upgrade of that class, a specification of the upgrade, a test, and a packed copy of Instar's library for authors. The command then prints the steps to the first upgrade."
    )
    .examples('instar upgrade new my-service && cd my-service && npm install && npm run check && npm test')
    .run(async (io, name: string, options: JsonOptions & WriteOptions) => {
      const folder = resolve(io.cwd, name)
      await assertEmpty(folder)
      const library = await findPackage('@instar/simulator-runtime')
      const checker = await findPackage('@instar/check')
      const settings = projectSettings(basename(folder), library, checker)
      const files = [...sources, ...Object.keys(settings), library.packedFile, checker.packedFile]
      const dryRun = options.dryRun === true
      if (!dryRun) {
        await mkdir(folder, { recursive: true })
        // Pack the libraries before writing other files. If npm is missing, the folder is still empty and the user can retry.
        for (const { manifest } of [library, checker]) await packPackage(manifest.name, folder)
        for (const [file, text] of Object.entries(settings)) await writeFile(join(folder, file), text)
        for (const file of sources) await cp(join(skeleton, file), join(folder, file))
      }
      io.result({ folder, files, dryRun }, () =>
        dryRun
          ? [`Would write ${files.join(', ')} to ${folder}.`]
          : [`Created a project in ${folder}.`, ...nextSteps(folder)]
      )
    })
  addJsonOption(addDryRunOption(command))
}

/** A folder that contains only a Git repository counts as empty. */
async function assertEmpty(folder: string): Promise<void> {
  const existing = await readdir(folder).catch((thrown: unknown) => {
    const { code } = thrown as NodeJS.ErrnoException
    if (code === 'ENOENT') return []
    throw code === 'ENOTDIR' ? new InstarError('BadInput', `${folder} is not a folder: name a new folder.`) : thrown
  })
  if (existing.some(each => each !== '.git'))
    throw new InstarError('BadInput', `${folder} is not empty: name a new folder.`)
}

function nextSteps(folder: string): readonly string[] {
  const quoted = /^[\w./-]+$/.test(folder) ? folder : `'${folder.replaceAll("'", String.raw`'\''`)}'`
  return [
    'Read counter.ts, then counter-with-history.ts and its specification.',
    '',
    'Install the packages, check the types, and run the test:',
    `  cd ${quoted}`,
    '  npm install',
    '  npm run check',
    '  npm test',
    '',
    'Run version 1 in a network for experiments:',
    '  instar network create --class counter.ts --keys keys --no-passphrase',
    '  instar peer start --listen /ip4/127.0.0.1/tcp/0',
    '',
    'Upgrade it from a second terminal, in the same folder:',
    '  instar call add 5',
    '  instar upgrade check counter.ts counter-with-history.ts --histories 20',
    '  instar release counter-with-history.ts --keys keys --introduce-over 0s --probation 1s --stable 1s',
    '  instar call history --at-version 2'
  ]
}
