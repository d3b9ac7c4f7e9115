import { Option } from 'commander'
import type { UpgradeTerms } from '../authoring/build-upgrade.js'
import { rollbackModes } from '../authoring/rollback.js'
import type { Command } from '../command.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from './common.js'
import { parseMoment } from './duration.js'
import { healthExample, parseHealth } from './health.js'
import { needsExample, parseNeeds } from './needs.js'
import { parseStrategy, type WrittenStrategy } from './schedule.js'

export interface UpgradeOptions extends PeerOptions, WriteOptions, Omit<UpgradeTerms, 'title' | 'schedule' | 'nowMs'> {
  readonly schedule: WrittenStrategy
  readonly out: string
}

export function addUpgradeOptions(command: Command): Command {
  const { io } = command
  command
    .option('--notes <text>', 'notes for signers and operators', '')
    .addOption(
      new Option(
        '--schedule <strategy>',
        'when peers upgrade: waves (of 1, 2, 4, … peers), eager, manual, at:<time>, rolling:<peers at the same time>[:<group>], canary:1%,10%,50%:soak=1h, gradual:<duration>, window:<days and times>, bigFlip:<time>, afterClass:<class>, whenIdle:<calls per second>, minimizeStateLoss, or the path of your own scheduling function; combine them with "and" or "or"'
      )
        .argParser((text: string) => parseStrategy(text, io.now()))
        .default({ type: 'waves' }, 'waves')
    )
    .addOption(
      new Option(
        '--deadline <time>',
        'a duration or an ISO time after which peers upgrade regardless of the schedule; it replaces no manual approval, and ends no pause after a failure'
      )
        .argParser((text: string) => parseMoment(text, io.now()))
        .default(parseMoment('7d', io.now()), '7d')
    )
    .duration(
      '--deadline-spread <duration>',
      'spread the upgrades of overdue peers over this period after the deadline',
      '1h'
    )
    .duration('--stable <duration>', 'minimum length of the trial, in which a peer can still roll back', '1m')
    .duration(
      '--introduce-over <duration>',
      'spread the loading of the new code over this period, peer by peer; with 0s, all peers load it at once',
      '10m'
    )
    .option(
      '--health <policy>',
      `the rules that decide whether a trial passes; overrides the health policy in the module; for example ${healthExample}; with "off", crashes and errors do not stop the version`,
      parseHealth
    )
    .duration(
      '--probation <duration>',
      'how long a peer watches a newly loaded future simulation object before it serves the version',
      '1m'
    )
    .option(
      '--needs <requirements>',
      `what a machine must have for this upgrade; for example ${needsExample}. Add pause=5m to allow a pause that is longer than callers can wait`,
      parseNeeds
    )
    .duration('--retire-after <duration>', 'stop serving the old version once it has been unused for this long', '1d')
    .option('--retire-by <time>', 'stop serving the old version at this time, even if it is in use', (text: string) =>
      parseMoment(text, io.now())
    )
    .addOption(
      new Option(
        '--durability <kind>',
        'os: acknowledged writes survive a killed process; disk: they also survive a power cut (default: as before)'
      ).choices(['os', 'disk'])
    )
    .addOption(
      new Option(
        '--back <how>',
        'how a failed trial rolls back: exact (keeps all data that the old version can store; for patches and twins), transform (runs the reverse transform), copy (restores the old state, and sets the writes of the trial aside) or none (no rollback). The default is "exact" or "transform" if the module supports one of them, and otherwise "none". For a program that is not replicated, the default is "transform" if possible, and otherwise "copy"'
      ).choices(rollbackModes)
    )
    .option('-o, --out <dir>', 'the folder for proposal.json, descriptor.json and bundles/', 'upgrade')
  return addPeerOptions(addDryRunOption(command))
}
