import { createReadStream } from 'node:fs'
import { resolve } from 'node:path'
import { InstarError, messageOf } from '@instar/core'
import { configCharactersMax, configNamePattern, type ConfigChange, type ConfigReport } from '@instar/node/control'
import type { Command } from '../command.js'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import { addDryRunOption, addPeerOptions, type PeerOptions, type WriteOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { parseEnvFile } from '../options/env-file.js'

type Options = PeerOptions & WriteOptions

export function addConfigList(config: Command): void {
  const command = config
    .command('list')
    .summary('list the names of the values that are set')
    .description(
      'Lists the names of the configuration values at a peer. The values themselves are never printed. To see which values a version still needs, run instar status.'
    )
    .examples('instar config list --data ./one')
    .run(async (io, options: PeerOptions) => {
      const report = await askPeer(io, options)
      io.result(report, () => (report.names.length === 0 ? 'No value is set.' : report.names))
    })
  addPeerOptions(command)
}

export function addConfigSet(config: Command): void {
  const command = config
    .command('set')
    .argument('<name>', 'the name of the value, for example SMTP_URL')
    .summary('set one value, from standard input or a file')
    .description(
      'Sets a value that the service reads from ctx.config. The command reads the value from standard input or a file, and removes a final line break. On a terminal, the command prompts for the value and hides your input. If the peer is running, it refuses a value that the service considers invalid. To apply a valid value, the peer restarts the service, which briefly delays calls. If the peer is stopped, it checks the value at its next start.'
    )
    .option('--file <path>', 'read the value from this file')
    // Handle extra arguments ourselves: Commander's error message would print them, and they may be secrets.
    .allowExcessArguments()
    .examples('instar config set SMTP_URL --data ./one', 'instar config set TLS_KEY --file ./key.pem --data ./one')
    .run(async (io, name: string, options: Options & { readonly file?: string }, { args }: Command) => {
      if (args.length > 1 || name.includes('='))
        throw new InstarError(
          'BadInput',
          'Other users of this machine can read command lines: pass the value on standard input or with --file.'
        )
      assertNames([name])
      const { file } = options
      const text = await (file === undefined && io.canAsk ? io.askSecret(`${name}: `) : readText(io, file ?? '-'))
      const value = text.replace(/\r?\n$/, '')
      // Refuse empty input. It may come from a failed command in a shell pipe, and must not overwrite a working secret.
      if (value === '')
        throw new InstarError(
          'BadInput',
          `The value for ${name} is empty: to remove it, use instar config unset ${name}.`
        )
      await change(io, options, { set: { [name]: value } })
    })
  addPeerOptions(addDryRunOption(command))
}

export function addConfigImport(config: Command): void {
  const command = config
    .command('import')
    .argument('<file>', 'a .env file with lines NAME=value, or - for standard input')
    .summary('set several values together')
    .description(
      'Works like instar config set, but sets all values in a file at once. Use it for values that must change together, such as a user name and its password. Values that are not in the file stay as they are.'
    )
    .examples('instar config import ./production.env --data ./one')
    .run(async (io, file: string, options: Options) => {
      const set = parseEnvFile(await readText(io, file))
      if (Object.keys(set).length === 0)
        throw new InstarError('BadInput', 'The input contains no values: write one NAME=value on each line.')
      await change(io, options, { set })
    })
  addPeerOptions(addDryRunOption(command))
}

export function addConfigUnset(config: Command): void {
  const command = config
    .command('unset')
    .argument('<name...>', 'the names of the values')
    .summary('remove values')
    .description('Removes configuration values. A running peer refuses to remove a value that the service needs.')
    .examples('instar config unset SMTP_URL --data ./one')
    .run(async (io, unset: string[], options: Options) => {
      assertNames(unset)
      await change(io, options, { unset })
    })
  addPeerOptions(addDryRunOption(command))
}

async function change(io: Io, options: Options, wanted: ConfigChange): Promise<void> {
  const dryRun = options.dryRun === true
  const report = await askPeer(io, options, { ...wanted, dryRun })
  const names = (wanted.unset ?? Object.keys(wanted.set ?? {})).join(', ')
  io.result(report, () => {
    if (dryRun) return `Dry run: ${names} would be changed.`
    return `${wanted.unset === undefined ? 'Stored' : 'Removed'} ${names}. ${effectOf(report)}`
  })
}

function effectOf({ pending, unread }: ConfigReport): string {
  if (unread === undefined) return pending ?? 'The service uses the new configuration.'
  const warning = `The running version does not read ${unread.join(', ')}. Check the spelling, unless you are preparing for a later version.`
  return pending === undefined ? warning : `${warning} ${pending}`
}

/** Reads or changes a peer's configuration. Uses the control API if the peer is running, and its data directory otherwise. */
async function askPeer(io: Io, options: PeerOptions, wanted?: ConfigChange): Promise<ConfigReport> {
  try {
    return await withPeer(options, io, client => (wanted === undefined ? client.config() : client.changeConfig(wanted)))
  } catch (thrown) {
    if (!(thrown instanceof InstarError) || thrown.code !== 'PeerNotRunning') throw thrown
  }
  const { stoppedPeerConfig } = await import('@instar/node')
  return stoppedPeerConfig(dataDirectoryOf(options, io), wanted)
}

/** Validates configuration names. The error omits an invalid name, because it is often a secret typed in the wrong place. */
function assertNames(names: readonly string[]): void {
  if (!names.every(name => configNamePattern.test(name)))
    throw new InstarError(
      'BadInput',
      'The name of a value must begin with a letter, and have at most 64 letters, digits and underscores.'
    )
}

/** Reads a file, or standard input for `-`. @throws InstarError BadInput */
async function readText(io: Io, file: string): Promise<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true })
  let text = ''
  try {
    for await (const part of file === '-' ? io.input() : createReadStream(resolve(io.cwd, file))) {
      text += decoder.decode(part as Uint8Array, { stream: true })
      if (text.length > configCharactersMax) throw new Error(`it has more than ${configCharactersMax} characters`)
    }
    return text + decoder.decode()
  } catch (cause) {
    throw new InstarError(
      'BadInput',
      `${file === '-' ? 'Standard input' : file} cannot be read as text: ${messageOf(cause)}.`,
      { cause }
    )
  }
}
