import { writeUpgrade, type BuildOptions } from '../authoring/write-upgrade.js'
import type { Command } from '../command.js'
import { addRepairOptions } from '../options/repair.js'
import { addUpgradeOptions } from '../options/upgrade.js'

export function addUpgradeBuild(upgrade: Command): void {
  const command = upgrade
    .command('build')
    .argument('<modules...>', 'the upgrade modules, one for each class that changes')
    .summary('build an upgrade and a proposal for it')
    .description(
      'Builds the next version of the network from your modules. It writes the code (reproducible bundles), a description of the upgrade (the descriptor), and a proposal for the authors to sign. Sign the proposal with instar proposal sign, then publish it. The build runs your modules in a sandbox, where they have no access to the network, the environment, or other files.'
    )
    .requiredOption('--title <text>', 'the title that operators see')
    .option('--compatible', 'declare that the contract is unchanged; the new code then answers calls of both versions')
  addRepairOptions(command)
  addUpgradeOptions(command)
    .examples(
      'instar upgrade build ./color-set.ts --title Colours',
      'instar upgrade build ./color-set.ts --title Colours --schedule rolling:2 --deadline 3d --stable 10m -o out',
      "instar upgrade build ./color-set.ts --title Colours --schedule 'canary:1%,10%,50%:soak=1h'",
      "instar upgrade build ./color-set.ts --title Colours --schedule 'window:sat 02:00-05:00 Europe/Berlin and rolling:2'",
      'instar upgrade build ./color-set.ts --title Colours --schedule ./europe-first.ts',
      'instar upgrade build ./mend-3.ts --supersedes 3 --from 2=./from-2.ts --title Repair'
    )
    .run(async (io, modules: readonly string[], options: BuildOptions) => writeUpgrade('upgrade', modules, options, io))
}
