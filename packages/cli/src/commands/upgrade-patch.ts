import { writeUpgrade, type BuildOptions } from '../authoring/write-upgrade.js'
import type { Command } from '../command.js'
import { addRepairOptions } from '../options/repair.js'
import { addUpgradeOptions } from '../options/upgrade.js'

export function addUpgradePatch(upgrade: Command): void {
  const command = upgrade
    .command('patch')
    .argument('<modules...>', 'the modules with the new code (defineClass), one for each patched class')
    .summary('build an upgrade that changes only code')
    .description(
      'Use this for bug fixes. A patch changes the code of a class, but not its contract or state format. So you need no simulation objects and no transform. The command refuses a module if its contract differs from the contract of the newest version. If a version has failed or is halted, the patch supersedes it, and is written for the version before. The patch then also upgrades the superseded versions whose state has the same layout. For other versions that peers still run, pass a module with --from.'
    )
    .option('--title <text>', 'the title that operators see', 'Patch')
  addRepairOptions(command)
  addUpgradeOptions(command)
    .examples(
      'instar upgrade patch ./color-set.ts --title "Count faster"',
      'instar upgrade patch ./color-set.ts --schedule eager --data ./one',
      'instar upgrade patch ./color-set.ts --supersedes 3 --from 2=./from-2.ts --title Repair'
    )
    .run(async (io, modules: readonly string[], options: BuildOptions) => writeUpgrade('patch', modules, options, io))
}
