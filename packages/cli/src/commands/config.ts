import { InstarError } from '@instar/formats'
import { configNamePattern, type ConfigChange, type ConfigReport } from '@instar/node/control'
import { Option } from 'commander'
import type { CliCommand } from '../command.js'
import { changePeerConfig, getOrChangePeerConfig } from '../control/change-config.js'
import type { Io } from '../io.js'
import type { ConfirmOptions } from '../options/confirm.js'
import { loadEnvFileValues, readTextFileOrStdin } from '../options/env-file.js'
import { addDryRunOption, type PeerCommandOptions } from '../options/global.js'
import { describeSkippedEnvValues } from '../settings/env-file-import.js'
import { prepareEnvFileImport } from '../settings/peer-settings.js'

interface Options extends PeerCommandOptions, ConfirmOptions {
  readonly set?: string
  readonly file?: string
  readonly remove?: string[]
}

/**
 * Matches the settings that `--set` accepts in the form `name=value`: grants, mounts, and the settings of volumes and endpoints. Their
 * values are not secret, so they may appear on the command line.
 */
const inlineValuePattern = /^((?:folder|endpoint|port|grant|mount|kept)\.[^=]+)=(.+)$/s

export function addServiceConfigCommand(service: CliCommand): void {
  const command = service
    .command('config')
    .summary('list, set or remove configuration values and secrets')
    .description(
      'Lists the names of the values that the service reads from ctx.config at this peer, or changes the values. The values themselves are never printed. A running peer refuses a change that the service considers invalid. To apply a change, the peer restarts the processes that read the value, which briefly delays calls. A name that the release does not declare becomes a variable of all processes, and env.<process>.<NAME> of one. A stopped peer checks the values at its next start. To see which values a version still needs, run instar status. Grants, mounts, volumes and endpoints have commands of their own, such as instar service grant. Those commands store values too, whose names appear in this list, and which --set accepts as name=value.'
    )
    .option(
      '--set <name>',
      'set this value from a hidden prompt, standard input or --file, without a final line break',
      rejectRepeatedSet
    )
    .option(
      '--file <path>',
      'without --set: set the values of this .env file together, for a compose file only those that it uses; - is standard input'
    )
    .addOption(new Option('--remove <names...>', 'remove these values').conflicts(['set', 'file']))
    // Handle extra arguments ourselves: Commander's error message would print them, and they may be secrets.
    .allowExcessArguments()
    .yesOption()
    .examples(
      'instar service config',
      'instar service config --set SMTP_URL',
      'instar service config --set TLS_KEY --file ./key.pem',
      'instar service config --file ./production.env',
      'instar service config --remove SMTP_URL'
    )
  addDryRunOption(command).run(async (io, options: Options) => {
    if (command.args.length > 0 || (options.set?.includes('=') === true && !inlineValuePattern.test(options.set)))
      throw new InstarError(
        'BadInput',
        'Other users of this machine can read command lines: give only --set <name>, and pass the value on standard input or with --file.'
      )
    const wanted = await readConfigChange(options, io)
    if (wanted !== undefined) return applyConfigChange(io, options, wanted)
    if (options.file !== undefined) {
      const planned = await prepareEnvFileImport(io, options, await loadEnvFileValues(io, options.file), options.file)
      return applyConfigChange(io, options, planned.change, planned.skipped)
    }
    const report = await getOrChangePeerConfig(io, options)
    io.result(report, () => (report.names.length === 0 ? 'No value is set.' : report.names))
  })
}

function rejectRepeatedSet(text: string, earlier: string | undefined): string {
  if (earlier === undefined) return text
  throw new InstarError('BadInput', '--set takes one value: repeat the command, or set several values with --file.')
}

async function readConfigChange({ set: name, file, remove }: Options, io: Io): Promise<ConfigChange | undefined> {
  const [, bound, target = ''] = inlineValuePattern.exec(name ?? '') ?? []
  assertConfigNames([bound ?? name ?? remove ?? []].flat())
  if (bound !== undefined && file !== undefined)
    throw new InstarError('BadInput', `${bound} has two values: leave out --file, or the text after the name.`)
  if (bound !== undefined) return { set: { [bound]: target } }
  if (remove !== undefined) return { unset: remove }
  if (name !== undefined) {
    const text = await (file === undefined && io.canAsk
      ? io.askSecret(`${name}: `)
      : readTextFileOrStdin(io, file ?? '-'))
    const value = text.replace(/\r?\n$/, '')
    if (value !== '') return { set: { [name]: value } }
    // Empty input may come from a failed command in a shell pipe, and must not overwrite a working secret.
    throw new InstarError(
      'BadInput',
      `The value for ${name} is empty: to remove it, use instar service config --remove ${name}.`
    )
  }
  return undefined
}

async function applyConfigChange(
  io: Io,
  options: Options,
  wanted: ConfigChange,
  skipped: readonly string[] = []
): Promise<void> {
  const report = await changePeerConfig(io, options, wanted)
  const names = (wanted.unset ?? Object.keys(wanted.set ?? {})).join(', ')
  const describeChange = (): string => {
    if (names === '') return 'Nothing was changed.'
    if (options.dryRun === true) return `Dry run: ${names} would be changed.`
    return `${wanted.unset === undefined ? 'Stored' : 'Removed'} ${names}. ${describeConfigEffect(report)}`
  }
  io.result({ ...report, ...(skipped.length > 0 && { skipped }) }, () => [
    describeChange(),
    describeSkippedEnvValues(skipped, report.names)
  ])
}

function describeConfigEffect({ pending, unread }: ConfigReport): string {
  if (unread === undefined) return pending ?? 'The service uses the new configuration.'
  const warning = `The running version does not mention ${unread.join(', ')}. Check the spelling, unless the program reads it anyway or a later version needs it.`
  return pending === undefined ? warning : `${warning} ${pending}`
}

/** Validates configuration names. The error omits an invalid name, because it is often a secret typed in the wrong place. */
function assertConfigNames(names: readonly string[]): void {
  if (!names.every(name => configNamePattern.test(name)))
    throw new InstarError(
      'BadInput',
      'The name of a value must begin with a letter, and have at most 64 letters, digits and underscores.'
    )
}
