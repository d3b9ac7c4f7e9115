import type { ClassUpgrade, Health, Needs } from '@instar/core'
import { Option, type Command } from 'commander'
import { waysBack } from '../authoring/way-back.js'
import type { Io } from '../io.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from './common.js'
import { parseDuration, parseMoment } from './duration.js'
import { healthExample, parseHealth } from './health.js'
import { needsExample, parseNeeds } from './needs.js'
import { parseStrategy, type WrittenStrategy } from './schedule.js'

export interface UpgradeOptions extends PeerOptions, WriteOptions {
  readonly notes: string
  readonly schedule: WrittenStrategy
  readonly deadline: string
  readonly deadlineSpread: number
  readonly retireAfter: number
  readonly retireBy?: string
  readonly stable: number
  readonly introduceOver: number
  readonly health?: Health
  readonly probation: number
  readonly needs?: Needs
  readonly durability?: 'os' | 'disk'
  readonly back?: ClassUpgrade['back']
  readonly out: string
}

export function addUpgradeOptions(command: Command, io: Io): Command {
  const duration = (flags: string, words: string, standard: string) =>
    new Option(flags, words).argParser(parseDuration).default(parseDuration(standard), standard)
  command
    .option('--notes <text>', 'notes for signers and operators', '')
    .addOption(
      new Option(
        '--schedule <strategy>',
        'when peers upgrade: eager, manual, at:<time>, rolling:<peers at the same time>[:<group>], canary:1%,10%,50%:soak=1h, gradual:<duration>, window:<days and times>, bigFlip:<time>, afterClass:<class>, whenIdle:<calls per second>, minimizeStateLoss, or the path of your own scheduling function; combine them with "and" or "or"'
      )
        .argParser((text: string) => parseStrategy(text, io.now()))
        .default({ type: 'rolling', maxUnavailable: 1 }, 'rolling:1')
    )
    .addOption(
      new Option(
        '--deadline <time>',
        'after this time, peers upgrade even if the schedule does not allow it yet, except with manual; a duration or an ISO time'
      )
        .argParser((text: string) => parseMoment(text, io.now()))
        .default(parseMoment('7d', io.now()), '7d')
    )
    .addOption(
      duration(
        '--deadline-spread <duration>',
        'after the deadline, the remaining peers upgrade within this time, not all at once',
        '1h'
      )
    )
    .addOption(duration('--stable <duration>', 'minimum duration of the trial before the upgrade is committed', '1m'))
    .addOption(
      duration(
        '--introduce-over <duration>',
        'peers load the new code one after the other within this time; 0s for all at once',
        '10m'
      )
    )
    .addOption(
      new Option(
        '--health <policy>',
        `when the trial fails or succeeds; overrides the health policy of the module; for example ${healthExample}`
      ).argParser(parseHealth)
    )
    .addOption(
      duration(
        '--probation <duration>',
        'how long a peer watches the newly loaded code for crashes before it serves the version',
        '1m'
      )
    )
    .addOption(
      new Option(
        '--needs <requirements>',
        `what a machine must have for this upgrade; for example ${needsExample}`
      ).argParser(parseNeeds)
    )
    .addOption(duration('--retire-after <duration>', 'retire the old version after this time without calls', '1d'))
    .addOption(
      new Option('--retire-by <time>', 'retire the old version at this time, even if it is still called').argParser(
        (text: string) => parseMoment(text, io.now())
      )
    )
    .addOption(
      new Option(
        '--durability <kind>',
        'what an answered call survives: os (a killed process) or disk (power loss) (default: as before)'
      ).choices(['os', 'disk'])
    )
    .addOption(
      new Option(
        '--back <how>',
        'how a failed trial rolls back: exact (loses nothing; for patches and twins), transform (runs the reverse transform), copy (restores the old state, and loses all writes of the trial) or none (default: exact or transform if the module supports it, else none; for a program that is not replicated: transform, else copy)'
      ).choices(waysBack)
    )
    .option('-o, --out <dir>', 'the folder for proposal.json, descriptor.json and bundles/', 'upgrade')
  return addPeerOptions(addDryRunOption(command))
}
