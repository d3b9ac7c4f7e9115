import { resolve } from 'node:path'
import { buildSchedule } from '../authoring/build-schedule.js'
import { buildUpgrade } from '../authoring/build-upgrade.js'
import { readTrust } from '../authoring/read-trust.js'
import { runningContracts } from '../authoring/running-contracts.js'
import { writeUpgrade } from '../authoring/write-upgrade.js'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { addRepairOptions, startModulesOf, type RepairOptions } from '../options/repair.js'
import { addUpgradeOptions, type UpgradeOptions } from '../options/upgrade.js'

interface Options extends UpgradeOptions, RepairOptions {
  readonly title: string
}

export function addUpgradePatch(upgrade: Command): void {
  const command = upgrade
    .command('patch')
    .argument('<modules...>', 'the modules with the new code (defineClass), one for each patched class')
    .summary('build an upgrade that changes only code')
    .description(
      'Use this for bug fixes. A patch changes the code of a class, but not its contract or state format. So you need no simulation objects and no transform. The command refuses a module if its contract differs from the contract of the newest version. With --supersedes, the patch replaces bad versions. In that case, the peers may be running different versions. The patch can upgrade every version that has the same contract as the patch. For each version with a different contract, pass an upgrade module with --from.'
    )
    .option('--title <text>', 'the title that operators see', 'Patch')
  addRepairOptions(command)
  addUpgradeOptions(command)
    .examples(
      'instar upgrade patch ./color-set.ts --title "Count faster"',
      'instar upgrade patch ./color-set.ts --schedule eager --data ./one',
      'instar upgrade patch ./color-set.ts --supersedes 3 --from 2=./from-2.ts --title Repair'
    )
    .run(async (io, modules: readonly string[], options: Options) => {
      const trust = await withPeer(options, io, async client => readTrust(client, io.now()))
      const entries = modules.map(module => resolve(io.cwd, module))
      const contractOf = runningContracts(trust, dataDirectoryOf(options, io))
      const from = startModulesOf(options, io)
      const schedule = await buildSchedule(options.schedule, io)
      const built = await buildUpgrade({
        ...options,
        schedule,
        from,
        kind: 'patch',
        contractOf,
        entries,
        trust,
        nowMs: io.now()
      })
      await writeUpgrade(built, options, io)
    })
}
