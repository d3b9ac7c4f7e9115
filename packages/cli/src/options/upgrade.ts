import { basename } from 'node:path'
import {
  authorNotesLengthMax,
  type ClassUpgrade,
  type DeclaredHealthPolicy,
  omitUndefined,
  type SystemRequirements,
  validateDeclaredLosses,
  validateHealthPolicy
} from '@instar/formats'
import {
  type AuthorRollOutSettings,
  type FromOptionValue,
  migrationStepWildcard,
  type SourceVersionOptions
} from '@instar/planner'
import { Option, InvalidArgumentError } from 'commander'
import type { CliCommand } from '../command.js'
import type { IrreversibleUpgradeOptions } from './confirm.js'
import {
  addDryRunOption,
  addVerboseOption,
  type DryRunOptions,
  type PeerCommandOptions,
  type VerboseOptions
} from './global.js'
import { addSigningOptions, type SigningOptions } from './proposal.js'
import { parseStrategy, type StrategyArgument } from './schedule.js'
import { createChoiceParser, parseCount, parseDuration, parseVersion, toRepeatableParser } from './values.js'

/** The default folder for a release's proposal and the records of its checks. `--out` overrides it. */
export const defaultProposalFolder = 'upgrade'

export interface UpgradeOptions extends PeerCommandOptions, DryRunOptions, VerboseOptions, AuthorRollOutSettings {
  readonly schedule: StrategyArgument
  readonly out: string
  /** The names of the known harms that the author accepts. */
  readonly accept?: readonly string[]
}

export function addUpgradeOptions(command: CliCommand): CliCommand {
  const { io } = command
  command
    .option('--notes <text>', 'notes for signers and operators', parseNotes, '')
    .addOption(
      new Option(
        '--schedule <strategy>',
        'when peers upgrade: waves (of 1, 2, 4, … peers), eager, manual, at:<time>, rolling:<peers at the same time>[:<group>], canary:1%,10%,50%:soak=1h, gradual:<duration>, window:<days and times>, bigFlip:<time>, afterClass:<class>, whenIdle:<calls per second>, or the path of your own scheduling function; combine them with "and" or "or"'
      )
        .argParser((text: string) => parseStrategy(text, io.now()))
        .default({ type: 'waves' }, 'waves')
    )
    .durationOption(
      '--deadline <duration>',
      'a peer that has been ready for this long upgrades regardless of the schedule; the deadline does not replace a manual approval, and does not resume a roll-out that is paused after a failure or an inconclusive result',
      '7d'
    )
    .durationOption(
      '--deadline-spread <duration>',
      'spread the upgrades of overdue peers over this period after the deadline',
      '1h'
    )
    .option(
      '--before-last <wait>',
      'what the last member of a group or cluster waits for: "approval", or a duration for which the upgraded members must be up',
      (text: string) => (text === 'approval' ? text : Math.max(1, parseDuration(text)))
    )
    .durationOption('--stable <duration>', 'minimum length of the trial, in which a peer can still roll back', '1m')
    .option(
      '--health <policy>',
      `the rules that decide whether a trial passes; overrides the health policy in the module; for example ${healthPolicyExample}; "replay:off" skips the replay of recent requests or stored entries; with "off", crashes and errors do not stop the version`,
      parseHealthPolicy
    )
    .option(
      '--drops <names>',
      'data that this release removes on purpose: a table (comments), a column (users.email), the rows whose value in a column has a prefix (options.name=_transient_*), a folder (data/uploads), or all names with a prefix (stats_*); any other loss stops the release before its switch; separate names with commas, or repeat the option',
      parseDrops
    )
    .durationOption(
      '--probation <duration>',
      'how long a peer watches a newly loaded future simulation object before it serves the version and the next wave loads it; with 0s, all peers load it at once',
      '1m'
    )
    .option(
      '--needs <requirements>',
      `what a machine must have for this upgrade; for example ${requirementsExample}. Add pause=5m to allow a pause that is longer than callers can wait`,
      parseRequirements
    )
    .durationOption(
      '--retire-after <duration>',
      'stop serving the old version once it has been unused for this long',
      '1d'
    )
    .option(
      '--retire-by <duration>',
      'stop serving the old version this long after a peer was ready for the new one, even if it is in use',
      parseDuration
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
        'how a failed trial rolls back: exact (keeps all data that the old version can store; for patches, extensions and twins), transform (runs the reverse transform), copy (restores the old state, and sets the writes of the trial aside) or none (no rollback). The default is "exact" or "transform" if the module supports one of them, and otherwise "copy". A program gets "exact" by default only if it is replicated, and then never "copy"'
      ).choices(['exact', 'transform', 'copy', 'none'] satisfies Array<ClassUpgrade['back']>)
    )
    .option('-o, --out <dir>', 'the folder for proposal.json, descriptor.json and bundles/', defaultProposalFolder)
  addVerboseOption(command, 'hashes, simulation models, revisions, and what each peer does')
  return addDryRunOption(command).rareOptions(rareOptionsByHeading)
}

/** The rarely used options of a release, keyed by the heading under which `--help --all` shows them. */
const rareOptionsByHeading: Readonly<Record<string, readonly string[]>> = {
  'Roll-out:': ['deadline', 'deadline-spread', 'before-last', 'needs'],
  'Health and data:': ['accept', 'no-check', 'health', 'drops', 'probation', 'durability', 'irreversible'],
  'Older versions:': ['supersedes', 'reads', 'from', 'narrows', 'ends', 'retire-after', 'retire-by'],
  'Programs:': [
    'had',
    'settled',
    'overlap',
    'config',
    'volume',
    'endpoint',
    'after-restore',
    'start-timeout',
    'stop-timeout'
  ],
  'Signing and publishing:': ['notes', 'verbose', 'instar', 'public', 'ticket', 'passphrase-file', 'trust-clock', 'out']
}

/** The options that `release` and `revert` share. */
export interface ReleaseOptions extends UpgradeOptions, SigningOptions, IrreversibleUpgradeOptions {
  /** False if the user gives `--no-wait`. */
  readonly wait: boolean
}

export function addReleaseOptions(command: CliCommand): CliCommand {
  command
    .keysOption('the keystore with your keys')
    .option('--no-wait', 'exit when another member has the code, and do not follow the roll-out')
    .option('--irreversible', 'do not ask before signing an upgrade that cannot be rolled back')
  return addUpgradeOptions(addSigningOptions(command))
}

export function addRepairOptions(command: CliCommand): CliCommand {
  return command
    .option(
      '--accept <harms>',
      'release despite these known harms, whose names the refusal prints; signers see each harm; separate names with commas, or repeat the option',
      (text: string, earlier?: readonly string[]) => [...(earlier ?? []), ...text.split(',').map(each => each.trim())]
    )
    .option(
      '--supersedes <version>',
      'replace this bad version and all later versions, so that peers skip them; or "none" (default: the first version that is halted, or has failed or is inconclusive and was not resumed)',
      text => (text === 'none' ? text : parseVersion(text))
    )
    .option(
      '--reads <version>',
      'declare that your code can read the data of this version, so that peers on that version get the release; a superseded version stays superseded; may be repeated',
      toRepeatableParser(parseVersion)
    )
    .option(
      '--ends <version>',
      'let an extension or a derived upgrade retire this version and all older ones, which an earlier twin still serves',
      parseVersion
    )
    .option(
      '--had <file>=<earlier>',
      'skip the step <file> on data on which this earlier step, or the --migrate command of this version, has already run; version 1 means all data; may be repeated, and later releases inherit it; <file>=none removes an inherited entry, "none" declares all other steps as new, and <volume>=none declares a volume as new',
      collectHadOption
    )
    .option(
      '--from <version>[=<module>]',
      'upgrade from this version; may be repeated. A version alone declares that your code is based on that version. The release then supersedes later versions of its own channel, and requires the steps of a version from another channel. With a module or folder, the peers on that version get that code, which must read or convert their state. With "none", those peers get no upgrade',
      toRepeatableParser(parseSourceVersion)
    )
}

function parseNotes(text: string): string {
  if (text.length <= authorNotesLengthMax) return text
  throw new InvalidArgumentError(`The notes may have at most ${authorNotesLengthMax} characters.`)
}

function collectHadOption(text: string, before: SourceVersionOptions['had'] = {}): SourceVersionOptions['had'] {
  const [, file, earlier = ''] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (file !== undefined) return { ...before, [basename(file)]: basename(earlier) }
  if (text === 'none') return { ...before, [migrationStepWildcard]: text }
  throw new InvalidArgumentError('Write <new name>=<old name> for a renamed step, <file>=<version>, or the word none.')
}

function parseSourceVersion(text: string): FromOptionValue {
  const at = text.indexOf('=')
  if (/^v?\d+$/.test(text)) return { version: parseVersion(text) }
  if (at < 1 || at === text.length - 1)
    throw new InvalidArgumentError('The value must name a version and a module: 2=./from-two.ts.')
  return { version: parseVersion(text.slice(0, at)), entry: text.slice(at + 1) }
}

function parseDrops(names: string, earlier: readonly string[] = []): string[] {
  const drops = [...earlier, ...names.split(',').map(each => each.trim())]
  const problem = validateDeclaredLosses(drops)
  if (problem !== undefined) throw new InvalidArgumentError(`This name is not valid: ${problem}.`)
  return drops
}

/** The parser for each field of a health policy (§15), by the field's name on the command line. */
const healthFieldParsers: Readonly<Record<string, (text: string) => DeclaredHealthPolicy>> = {
  wait: text => ({ waitMs: parseDuration(text) }),
  timeout: text => ({ timeoutMs: parseDuration(text) }),
  'on-failure': text => ({ onFailure: createChoiceParser('value of on-failure', ['back', 'hold'])(text) }),
  'min-calls': text => ({ minCalls: parseCount(text) }),
  errors: text => ({ errorPercent: parsePercent(text) }),
  'idle-commit': text => ({ idleCommitMs: parseDuration(text) }),
  abort: text => ({ abortPercent: parsePercent(text) }),
  probe: text => ({ probe: parseProbe(text) }),
  replay: text => ({ replay: createChoiceParser('value of replay', ['on', 'off'])(text) === 'on' })
}

export const healthPolicyExample =
  'wait:10s,errors:2%,min-calls:100,idle-commit:1h,probe:size/5s,timeout:6h,on-failure:back'

/** Parses `off`, or a health policy such as `wait:10s,errors:2%,probe:size/5s/1s/3,on-failure:hold`. @throws InvalidArgumentError */
export function parseHealthPolicy(text: string): DeclaredHealthPolicy {
  if (text === 'off') return { off: true }
  const policy: DeclaredHealthPolicy = {}
  for (const part of text.split(',')) {
    const [word = '', ...rest] = part.trim().split(':')
    const parse = healthFieldParsers[word]
    if (parse === undefined || rest.length !== 1)
      throw new InvalidArgumentError(
        `A health policy is "off", or a list of <field>:<value>, separated by commas. The fields are ${Object.keys(healthFieldParsers).join(', ')}.`
      )
    Object.assign(policy, parse(rest[0] ?? ''))
  }
  const problem = validateHealthPolicy(policy)
  if (problem !== undefined) throw new InvalidArgumentError(`This health policy is not valid: ${problem}.`)
  return policy
}

/**
 * Parses a health probe `<query>/<interval>/<timeout>/<allowed misses in a row>`, for example `size/5s/2s/3`.
 * The query must have no arguments.
 */
function parseProbe(text: string): NonNullable<DeclaredHealthPolicy['probe']> {
  const [method = '', every, timeout, misses, ...rest] = text.split('/')
  if (method === '' || rest.length > 0)
    throw new InvalidArgumentError(
      'A probe has the form <query>[/<interval>[/<timeout>[/<misses in a row>]]], for example size/5s/2s/3.'
    )
  return {
    method,
    ...omitUndefined({
      everyMs: every === undefined ? undefined : parseDuration(every),
      timeoutMs: timeout === undefined ? undefined : parseDuration(timeout),
      missesMax: misses === undefined ? undefined : parseCount(misses)
    })
  }
}

function parsePercent(text: string): number {
  if (/^\d{1,3}%$/.test(text)) return Number(text.slice(0, -1))
  throw new InvalidArgumentError('A percentage has the form 5%.')
}

export const requirementsExample = 'disk=4GiB,memory=512MiB,node=24.1,platform=linux-x64+linux-arm64'

const unitBytes: Readonly<Record<string, number>> = { MiB: 1024 ** 2, GiB: 1024 ** 3, TiB: 1024 ** 4 }

/** Parses an upgrade's system requirements, such as {@link requirementsExample}. @throws InvalidArgumentError */
export function parseRequirements(text: string): SystemRequirements {
  const needs: { -readonly [Field in keyof SystemRequirements]: SystemRequirements[Field] } = {}
  for (const word of text.split(',')) {
    const [, name = '', value = ''] = /^([a-z]+)=(.+)$/.exec(word) ?? []
    if (name === 'disk') needs.diskBytes = parseSize(value)
    else if (name === 'memory') needs.memoryMiB = Math.ceil(parseSize(value) / 1024 ** 2)
    else if (name === 'pause') needs.pauseMs = parseDuration(value)
    else if (name === 'node' && /^\d{1,5}(\.\d{1,5}){0,2}$/.test(value)) needs.node = `>=${value}`
    else if (name === 'platform' && /^[a-z0-9]+-[a-z0-9]+(\+[a-z0-9]+-[a-z0-9]+)*$/.test(value))
      needs.platforms = value.split('+')
    else throw new InvalidArgumentError(`The requirements have the form ${requirementsExample}.`)
  }
  return needs
}

function parseSize(text: string): number {
  const [, digits, unit = ''] = /^(\d{1,9})(MiB|GiB|TiB)$/.exec(text) ?? []
  if (digits === undefined) throw new InvalidArgumentError('A size has the form 512MiB, 4GiB or 1TiB.')
  return Number(digits) * (unitBytes[unit] ?? 1)
}
