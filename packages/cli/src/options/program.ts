import { posix, resolve } from 'node:path'
import { InstarError, omitUndefined, type Program } from '@instar/formats'
import { dataPaths } from '@instar/node/control'
import { InvalidArgumentError, Option } from 'commander'
import { split } from 'shlex'
import type { CliCommand } from '../command.js'
import { drivers } from '../drivers.js'
import type { Io } from '../io.js'
import { collectOptionValues, parseDuration } from './values.js'

type Endpoints = NonNullable<Program['endpoints']>

/** The program settings whose command-line option has the same name as the setting. */
type SameNameSetting = 'ready' | 'settled' | 'overlap' | 'config' | 'afterRestore' | 'migrations' | 'onUpgrade'

export interface ProgramCliOptions extends Pick<ProgramCliSettings, SameNameSetting> {
  readonly endpoint?: Endpoints
  readonly public?: readonly string[]
  readonly startTimeout?: number
  readonly stopTimeout?: number
  readonly volume?: Program['volumes']
}

/** Adds the options for a program that is given as a folder. @param readyDefault the help text for the default of `--ready` */
export function addProgramOptions(command: CliCommand, readyDefault: string): CliCommand {
  return addMigrationOptions(command)
    .option(
      '--ready <check>',
      `for a folder or an image: its health check; an HTTP path such as /healthz, "port" for an open port, "grpc" for gRPC's health service, or a command in quotes (default: ${readyDefault})`,
      parseReadyCheck
    )
    .option(
      '--settled <check>',
      `for a folder or an image: a path or a command in quotes that fails while the program has work in progress; later releases wait for it (default: as before, or "none")`,
      text => (text === 'none' ? text : parseReadyCheck(text))
    )
    .option(
      '--overlap [none]',
      'for a folder or an image: start the new release while the old one still serves, so that callers do not wait. The program must not use {data} or folder volumes, and must be safe to run twice at once; "none" switches this off (default: as before)',
      parseOverlap
    )
    .option(
      '--endpoint <name:kind>',
      `for a folder or an image: a port, as name:kind[:port][:check] with the kind http, grpc, tcp, direct or udp; repeat it for all ports, or give "none" (default: as before, or port:http)`,
      collectEndpoint
    )
    .option(
      '--config <name>',
      'for a folder or an image: a value that each operator must set with instar service config --set; may be repeated',
      collectOptionValues
    )
    .option(
      '--volume <name:kind>',
      'for a folder or an image: data besides {data}; the kind is folder, kept (a folder that is never copied) or postgresql; may be repeated, and adds to the earlier volumes',
      collectVolume
    )
    .option(
      '--public <path>',
      'publish this file or folder of a program, although it is a .env file or only its owner can read it; may be repeated',
      collectOptionValues
    )
    .option(
      '--after-restore <command>',
      'for a folder or an image: a command in quotes that runs on restored data, before the program starts (default: as before)',
      parseShellCommand
    )
    .option(
      '--start-timeout <duration>',
      'for a folder or an image: how long it may take to become ready (default: as before, or 60s)',
      parseDuration
    )
    .option(
      '--stop-timeout <duration>',
      'for a folder or an image: how long it may take to save its data and exit, before it is killed (default: as before, or 10s)',
      parseDuration
    )
}

function addMigrationOptions(command: CliCommand): CliCommand {
  const refuse = (): never => {
    throw new InstarError(
      'BadInput',
      "--migrate no longer exists. Put each change of the data into a folder as an executable file, and add --migrations <folder>: each peer runs the files that have not yet run on its data. For a tool that tracks its own migrations, add --on-upgrade './manage.py migrate': it runs at every upgrade."
    )
  }
  return command
    .option(
      '--migrations <folder>',
      'for a folder or an image: a folder inside it, in which each executable file is a step that converts the data in $INSTAR_DATA; a peer runs the steps that have not yet run on its data, in the order of their names (default: as before, or "none")',
      text => posix.join(text, '.')
    )
    .option(
      '--on-upgrade <command>',
      'for a folder or an image: a command in quotes that runs at every upgrade after the steps, and before the first start on new data; for a tool that tracks its own migrations (default: as before, or "none")',
      parseShellCommand
    )
    .addOption(new Option('--migrate [command]').preset('').argParser(refuse).hideHelp())
}

/** Converts command-line options into the settings of a program. @param run the arguments after `--` */
export function toProgramSettings(options: ProgramCliOptions, run: readonly string[]): ProgramCliSettings {
  const { ready, settled, overlap, endpoint, config, afterRestore, startTimeout, stopTimeout, volume } = options
  return omitUndefined({
    migrations: options.migrations,
    onUpgrade: options.onUpgrade,
    ready,
    settled,
    overlap,
    endpoints: endpoint,
    config,
    volumes: volume,
    afterRestore,
    readyMs: startTimeout,
    stopMs: stopTimeout,
    run: run.length === 0 ? undefined : [...run]
  })
}

function collectVolume(text: string, earlier: Program['volumes']): Program['volumes'] {
  const [, name = '', kind] = /^([^:]+):(.*)$/.exec(text) ?? []
  if (kind === 'kept') return { ...earlier, [name]: { kind: 'folder', kept: true } }
  if (kind === 'folder' || kind === 'postgresql') return { ...earlier, [name]: { kind } }
  throw new InvalidArgumentError('A volume has the form uploads:folder, media:kept or db:postgresql.')
}

function collectEndpoint(text: string, earlier: Endpoints | undefined): Endpoints {
  if (text === 'none') return earlier ?? {}
  const [, name, kind, port, check] = /^([^:]+):(http|grpc|tcp|direct|udp)(?::(\d+))?(?::(.+))?$/s.exec(text) ?? []
  if (name === undefined)
    throw new InvalidArgumentError(
      'Give a name and one of the kinds http, grpc, tcp, direct and udp, as in s3:http, sync:direct:22000 or admin:http:/healthz.'
    )
  if (Object.hasOwn(earlier ?? {}, name)) throw new InvalidArgumentError(`Give the endpoint ${name} only once.`)
  const rest = omitUndefined({
    port: port === undefined ? undefined : Number(port),
    ready: check && parseReadyCheck(check)
  })
  return { ...earlier, [name]: { kind: kind as Endpoints[string]['kind'], ...rest } }
}

function parseOverlap(text: string): false {
  if (text === 'none') return false
  throw new InvalidArgumentError('Only the word none may follow it. Put the folder or the image before --overlap.')
}

function parseReadyCheck(text: string): Program['ready'] {
  if (/^(port|grpc|\/\S*)$/.test(text)) return text
  return parseShellCommand(text)
}

/** Splits a command line into arguments like a shell, but expands no variables or globs. @throws InvalidArgumentError */
export function parseShellCommand(text: string): string[] {
  let words: string[]
  try {
    words = split(text)
  } catch {
    throw new InvalidArgumentError('The command has an unclosed quote, or ends with a backslash.')
  }
  // Like a shell, shlex drops some characters: it turns `\d` into `d`, and `$'x'` into `x`. Refuse a command that would lose a backslash or
  // a `$` in this way, because the author may have meant the program to receive that character.
  const marksIn = (part: string): string => part.replace(/[^\\$]/g, '')
  if (marksIn(words.join('')) === marksIn(text)) return words
  throw new InvalidArgumentError('The command would lose a backslash or a $: put that word between single quotes.')
}

interface AdoptedFolders {
  readonly data?: string
  /** The folders to adopt besides the data folder, keyed by volume name. */
  readonly volumes: Readonly<Record<string, string>>
}

export interface FolderAdoptionOptions {
  readonly adopt?: AdoptedFolders
  readonly copy?: true
  readonly atVersion?: number
}

/** Adds `--adopt` and `--copy`. */
export function addFolderAdoptionOptions(command: CliCommand): CliCommand {
  return command
    .option(
      '--adopt <dir>',
      'take over the data folder of an existing service, and keep using it where it is; stop that service first; add --adopt <volume>=<dir> for each further folder',
      collectAdopted
    )
    .option('--copy', 'with --adopt: copy the data folder into the peer, and leave the original unchanged')
}

function collectAdopted(text: string, earlier: AdoptedFolders = { volumes: {} }): AdoptedFolders {
  const [, name, folder = ''] = /^(\w+)=(.+)$/s.exec(text) ?? []
  if (name !== undefined && name !== 'data') return { ...earlier, volumes: { ...earlier.volumes, [name]: folder } }
  if (earlier.data === undefined) return { ...earlier, data: name ? folder : text }
  throw new InvalidArgumentError('A peer has one data folder: give further folders as <volume>=<dir>.')
}

/** Lists the folders of `--adopt` that the peer will use at their current location, without copying them. */
export function listFoldersAdoptedInPlace({ adopt, copy }: FolderAdoptionOptions, io: Io): string[] {
  const folders = [copy === true ? [] : (adopt?.data ?? []), Object.values(adopt?.volumes ?? {})].flat()
  return folders.map(each => dataPaths(resolve(io.cwd, each)).root)
}

/** Makes the peer take over the existing folders that `--adopt` names. Does nothing without that option. @throws InstarError BadInput */
export async function maybeAdoptFolders(
  { adopt, copy, atVersion }: FolderAdoptionOptions,
  dataDirectory: string,
  io: Io
): Promise<void> {
  if (adopt === undefined) return
  if (adopt.data === undefined && (copy ?? atVersion) !== undefined)
    throw new InstarError('BadInput', '--copy and --at-version apply to the data folder: add --adopt <dir>.')
  const { adoptFolders } = await import('@instar/node')
  await adoptFolders(dataDirectory, adopt.data && resolve(io.cwd, adopt.data), {
    drivers,
    version: atVersion ?? 1,
    copies: copy === true,
    volumes: Object.fromEntries(Object.entries(adopt.volumes).map(([name, dir]) => [name, resolve(io.cwd, dir)]))
  })
}

/** The settings of a program that the command line can give. */
export type ProgramCliSettings = Partial<
  Pick<Program, SameNameSetting | 'run' | 'readyMs' | 'stopMs' | 'volumes' | 'endpoints'>
>
