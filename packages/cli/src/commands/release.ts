import { parse, resolve } from 'node:path'
import { isFolder } from '../authoring/program-folder.js'
import { releaseUpgrade, withKeystore } from '../authoring/release-upgrade.js'
import { buildNext, readNetwork } from '../authoring/write-upgrade.js'
import type { Command } from '../command.js'
import { addProgramOptions, programSettingsOf, type ProgramOptions } from '../options/program.js'
import { addReleaseOptions, type ReleaseOptions } from '../options/release.js'
import { addRepairOptions, type RepairOptions } from '../options/repair.js'

interface Options extends ReleaseOptions, RepairOptions, ProgramOptions {
  readonly title?: string
  readonly compatible?: true
}

export function addRelease(program: Command): void {
  const command = program
    .command('release')
    .argument(
      '<modules...>',
      "one module for each class that changes; or a program's folder, followed by -- and its command if the command changes"
    )
    .description(
      'Builds the next version, shows the plan, signs and publishes it, and follows the roll-out. A module with only a class, or the folder of a program, becomes a patch. If an earlier release has failed or is halted, the new one supersedes it. The command exits with 0 when all live peers have committed. Otherwise it names the peer, its error and the next command. If more signatures are needed, it leaves a proposal for the other signers and exits with 1.'
    )
    .option('--title <text>', 'the title that operators see (default: the name of the module or folder)')
    .option('--compatible', 'refuse a module that changes the contract')
  addReleaseOptions(addRepairOptions(addProgramOptions(command, 'as before')))
    .examples(
      'instar release ./counter.ts --keys ./keys',
      'instar release ./color-set.ts --title Colours --yes --no-wait',
      'instar release ./gitea-1.25.5',
      'instar release ./notes-2 -- ./notes serve --dir {data} --port {port}'
    )
    .run(async (io, [first, ...rest]: readonly [string, ...string[]], given: Options) => {
      const path = resolve(io.cwd, first)
      const [modules, run, name] = isFolder(path)
        ? [[first], rest, parse(path).base]
        : [[first, ...rest], [], parse(path).name]
      const options = await withKeystore({ title: name, ...given, program: programSettingsOf(given, run) }, io)
      const view = await readNetwork(options, io)
      io.line(`Building ${modules.join(', ')}…`)
      await releaseUpgrade(await buildNext('release', modules, view, options, io), view, options, io)
    })
}
