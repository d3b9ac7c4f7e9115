import { resolve } from 'node:path'
import { functionsIn, verifyFunction, type VerifiedFunction } from '../authoring/schedule-code.js'
import { findVersion, verifyBundles } from '../authoring/verify-bundles.js'
import { verifyPrograms } from '../authoring/verify-programs.js'
import type { Command } from '../command.js'
import { addPeerOptions, type PeerOptions } from '../options/common.js'
import { collect } from '../options/numbers.js'
import { verifiedProgramsText, verifiedText } from '../output/verified-text.js'
import { CheckFailed } from '../refused.js'

export function addUpgradeVerify(upgrade: Command): void {
  const command = upgrade
    .command('verify')
    .argument('<version>', 'a proposal.json, or the number of a published version')
    .argument('[modules...]', 'the source modules of the version: first its classes, then its scheduling functions')
    .option(
      '--files <dir>',
      'for an external program: the folder with your own build of the program; repeat for each platform',
      collect
    )
    .summary('compare the code of a version with its source')
    .description(
      'Use this before you sign an upgrade, to be sure that its code was built from the source that you have reviewed. The command builds the modules again and compares the result with the bundles of the version. If they differ, the command names the affected modules and shows the first difference. The command never runs the code. To verify a proposal, you need neither a key nor a running peer.'
    )
    .addHelpText(
      'after',
      `
Examples:
  $ instar upgrade verify upgrade/proposal.json ./color-set.ts
  $ instar upgrade verify upgrade/proposal.json ./color-set.ts ./europe-first.ts
  $ instar upgrade verify upgrade/proposal.json ./v2.ts --files dist/x64 --files dist/arm64
  $ instar upgrade verify upgrade/proposal.json --files ./gitea-1.25.5
  $ instar upgrade verify 1 ./int-set.ts --data ./one

Exit code 0: all bundles match the source. 1: at least one differs.`
    )
    .run(
      async (
        io,
        named: string,
        modules: readonly string[],
        options: PeerOptions & { readonly files?: readonly string[] }
      ) => {
        const found = await findVersion(named, options, io)
        let entries = modules.map(module => resolve(io.cwd, module))
        const functions: VerifiedFunction[] = []
        // Search from the end: scheduling functions come last in the module list, and an earlier module may have the same file name.
        for (const code of functionsIn(found.descriptor).toReversed()) {
          const verified = await verifyFunction(code, entries, found.folderOf(code.bundle))
          functions.unshift(verified)
          entries = entries.filter(each => each !== verified.module)
        }
        const classes = await verifyBundles(found, entries)
        const folders = (options.files ?? []).map(folder => resolve(io.cwd, folder))
        const programs = await verifyPrograms(found, folders)
        const same = [...classes, ...programs, ...functions].every(each => each.same)
        const { version } = found.descriptor
        io.result({ version, same, classes, functions, programs }, () => [
          ...verifiedText(classes, functions, io.cwd, io),
          ...verifiedProgramsText(programs, io.cwd, io)
        ])
        if (!same) throw new CheckFailed(`The code of version ${version} does not match this source.`)
      }
    )
  addPeerOptions(command)
}
