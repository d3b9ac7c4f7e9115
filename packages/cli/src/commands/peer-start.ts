import { join, resolve } from 'node:path'
import { noServiceClassName } from '@instar/core'
import { InstarError, type Labels, omitUndefined, parseTicket, validateLabels, type Ticket } from '@instar/formats'
import type { PeerOptions as NodeOptions } from '@instar/node'
import { pathExists } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import type { CliCommand } from '../command.js'
import { createSudoRequiredError } from '../control/connect.js'
import type { Io } from '../io.js'
import {
  addDryRunOption,
  addPeerNameOption,
  addVerboseOption,
  type JsonOptions,
  type VerboseOptions,
  resolveDataDirectory,
  resolveNewDataDirectory
} from '../options/global.js'
import { addInstallOptions, installOnlyFlags, type InstallOptions } from '../options/install.js'
import { isInstalledPeerDirectory, isRunningInSystemdUnit, loadSystemdStartOptions } from '../options/installed-peer.js'
import { addPassphraseOption, createPassphraseSource, type PassphraseOptions } from '../options/keystore.js'
import {
  addAddressOptions,
  addListenerOptions,
  toListenerSettings,
  type ListenerOptions
} from '../options/listeners.js'
import { addFolderAdoptionOptions, maybeAdoptFolders, type FolderAdoptionOptions } from '../options/program.js'
import { collectOptionValues, parseChannel, parseCount } from '../options/values.js'
import { launchPeer } from './launch-peer.js'

interface Options extends JsonOptions, InstallOptions, ListenerOptions, PassphraseOptions, VerboseOptions {
  readonly data?: string
  readonly name?: string
  readonly listen?: readonly string[]
  readonly announce?: readonly string[]
  readonly class?: string
  readonly group?: readonly string[]
  readonly label?: Labels
  readonly channel?: string
  readonly public?: boolean
  readonly allowPrograms?: boolean
  readonly set?: readonly string[]
  readonly onlineKeys?: string
  readonly signer?: { readonly index: number; readonly signers: number }
}

export function addPeerStartCommand(peer: CliCommand): void {
  const command = peer
    .command('start')
    .summary('start a peer')
    .description(
      'Runs a peer in the foreground and prints its events. Ctrl-C stops the peer once the calls in progress have ended. A second Ctrl-C stops it immediately. In both cases, the peer keeps its state. The peer remembers all options except those for online keys, so you need to give them only once.\n\nFor a peer that was installed with --install, the command restarts its systemd unit with the given options, and also remembers those for online keys.'
    )
  addPeerSettingOptions(command)
    .examples(
      'instar peer start --data ./one',
      'instar peer start --install --data /srv/one',
      'instar peer start --data ./one --listen /ip4/0.0.0.0/tcp/4001 --group north',
      'instar peer start --data ./one --listen /ip4/0.0.0.0/tcp/4001 --announce /ip4/192.0.2.7/tcp/4001',
      'instar peer start --data ./one --label region=eu --label rack=7',
      'instar peer start --data ./one --set metrics=9464 --set upnp=true',
      'instar peer start --data ./one --online-keys ./online --passphrase-file ./secret --signer 1/2'
    )
    .run(async (io, options: Options) => {
      const dataDirectory = (options.install === true ? resolveNewDataDirectory : resolveDataDirectory)(options, io)
      const installs = usesSystemd(command, dataDirectory, options)
      // If the launcher script has started this process, do not load the start options that `--install` wrote for the systemd unit. The
      // launcher already passes those options in `INSTAR_OPTIONS`.
      const left = io.env['INSTAR_RUNS_AS'] === undefined ? loadSystemdStartOptions(dataDirectory) : {}
      if (left.ticket === undefined) await assertPeerExists(dataDirectory)
      await (installs ? installWithSystemd : startInForeground)(
        { ...left, dataDirectory, ...toPeerSettings(options, io) },
        options,
        io
      )
    })
}

export function addJoinCommand(program: CliCommand): void {
  const command = program
    .command('join')
    .argument(
      '[invitation]',
      '- reads an invitation (see instar invite) or a ticket (see instar ticket) from standard input; only a ticket may be given here directly',
      '-'
    )
    .description(
      "Starts a new peer that joins a network. With an invitation, the peer becomes a member. An invitation is secret, so you must pass it on standard input. With a ticket, the peer becomes a member only after instar member admit. The peer verifies the trust documents, fetches the code and runs until Ctrl-C. For later starts, use instar peer start. If all other peers have changed their addresses, run instar join with a new ticket on the existing data directory: the peer keeps its state and uses the new addresses.\n\nOn a server, add --install. The command then copies an unpacked archive of Instar to /opt/instar, and makes the peer's user the owner of the folders of --adopt. Running the command again restarts the peer. To undo the installation, run instar peer uninstall."
    )
  addFolderAdoptionOptions(command).option(
    '--at-version <number>',
    'with --adopt: the version that wrote the imported data (default: 1)',
    parseCount
  )
  command.option(
    '--channel <name>',
    'the channel whose releases the peer installs (default: the channel in the invitation or ticket, or stable)',
    parseChannel
  )
  addPeerSettingOptions(command)
    .onlyWith('--adopt', ['--copy', '--at-version'])
    .examples(
      'instar invite --data ./one --keys ./keys | instar join - --data ./two',
      'instar join --install --allow-programs --file production.env < invitation.txt'
    )
    .run(async (io, argument: string, options: Options & FolderAdoptionOptions) => {
      // Several error messages tell the user to run `instar join` again for an existing peer. So if root runs the command without
      // `--install`, look for an existing data directory, which may be that of the peer installed under systemd.
      const isForExisting = options.install !== true && process.geteuid?.() === 0
      const dataDirectory = (isForExisting ? resolveDataDirectory : resolveNewDataDirectory)(options, io)
      const installs = usesSystemd(command, dataDirectory, options)
      if (installs) (await import('../install/install-peer.js')).assertPeerInstallable(dataDirectory, options)
      const ticket = await readJoinTicket(argument, options, io)
      if (options.adopt !== undefined && options.class === noServiceClassName)
        throw new InstarError(
          'BadInput',
          `A peer with --class ${noServiceClassName} has no data, so leave out --adopt.`
        )
      await (installs ? installWithSystemd : startInForeground)(
        { dataDirectory, ticket, ...toPeerSettings(options, io) },
        options,
        io
      )
    })
}

/**
 * Whether the command must start the peer through systemd. That is the case with `--install`, and also if the peer is already installed. A
 * second process could not use an installed peer's directory, so the command restarts the peer's unit instead.
 */
function usesSystemd(command: CliCommand, directory: string, { install: isAsked }: Options): boolean {
  if (isAsked !== true && (!isInstalledPeerDirectory(directory) || isRunningInSystemdUnit())) {
    command.refuseOptions(installOnlyFlags, 'without --install')
    return false
  }
  if (isInstalledPeerDirectory(directory) && process.geteuid?.() !== 0) throw createSudoRequiredError()
  return true
}

async function installWithSystemd(
  { onlineKeys, ...peer }: NodeOptions,
  options: Options & FolderAdoptionOptions,
  io: Io
): Promise<void> {
  const { installPeer } = await import('../install/install-peer.js')
  const keyWords =
    options.onlineKeys === undefined ? undefined : onlineKeys === undefined ? [] : formatOnlineKeyArguments(options, io)
  return installPeer({ peer, keyWords, options }, io)
}

async function startInForeground(peer: NodeOptions, options: Options & FolderAdoptionOptions, io: Io): Promise<void> {
  const { dryRun, adopt } = options
  const data = peer.dataDirectory
  if (dryRun === true || adopt !== undefined) await (await import('@instar/node')).assertValidPeerOptions(peer)
  if (dryRun === true) {
    io.result({ dryRun, data }, () => `The options are valid. Would run a peer in ${data}.`)
    return
  }
  await maybeAdoptFolders(options, data, io)
  if (peer.onlineKeys === undefined) return launchPeer(io, peer, [], options)
  const { isSelfUpdateEnabled } = await import('@instar/node')
  // If the peer updates Instar by itself (`selfUpdate`), never prompt for the passphrase. An update restarts the peer when no operator is
  // present to type the passphrase.
  const keys = resolveOnlineKeys(options, { ...io, canAsk: io.canAsk && !(await isSelfUpdateEnabled(peer)) })
  return launchPeer(io, { ...peer, ...keys }, formatOnlineKeyArguments(options, io), options)
}

/**
 * Returns the command-line arguments for the online keys. The paths in them are absolute, because systemd starts the peer in another
 * folder.
 */
function formatOnlineKeyArguments({ onlineKeys = '', passphraseFile, signer }: Options, io: Io): string[] {
  return [
    ...['--online-keys', resolve(io.cwd, onlineKeys)],
    ...(passphraseFile === undefined ? [] : ['--passphrase-file', resolve(io.cwd, passphraseFile)]),
    ...(signer === undefined ? [] : ['--signer', `${signer.index || signer.signers}/${signer.signers}`])
  ]
}

/**
 * Reads the ticket or invitation from the argument or from standard input.
 * @throws InstarError BadTicket, or BadInput for an invitation on the command line, or if `--file` also needs standard input
 */
async function readJoinTicket(argument: string, { file }: Options, io: Io): Promise<string> {
  if (argument === '-') {
    if (!io.canAsk && (file === '-' || file === '/dev/stdin'))
      throw new InstarError(
        'BadInput',
        `The invitation and --file ${file} cannot both come from standard input: name a file with the values, as in --file values.env < invitation.txt`
      )
    const ticket = await (io.canAsk ? io.askSecret('Invitation or ticket: ') : io.readLine())
    parseJoinTicket(ticket)
    return ticket
  }
  // Refuse an invitation as an argument: it is secret, and every user of this machine can read command lines.
  if (parseJoinTicket(argument).invitation !== undefined)
    throw new InstarError(
      'BadInput',
      'An invitation is secret, and other users of this machine can read command lines. Pass it on standard input: instar join - < invitation.txt'
    )
  return argument
}

/** @throws InstarError BadTicket, or BadInput for a client's connection string */
function parseJoinTicket(text: string): Ticket {
  const ticket = parseTicket(text)
  if (ticket.token === undefined) return ticket
  throw new InstarError(
    'BadInput',
    "This is a client's connection string, and admits no peer: ask for an invitation (instar invite)."
  )
}

function addPeerSettingOptions(command: CliCommand): CliCommand {
  addAddressOptions(addPeerNameOption(addDryRunOption(addInstallOptions(command))))
    .option(
      '--class <name>',
      'the class that the peer runs, or "none" for no service; it cannot change after the peer has joined (default: as before, the class in the invitation, or the only class of the network)'
    )
    .option('--group <name>', 'a replica group that the peer belongs to; may be repeated', collectOptionValues)
    .option(
      '--label <name=value>',
      'a label that upgrade schedules can use to select peers, for example region=eu, or "none"; may be repeated (default: as before)',
      collectLabels
    )
    .option('--allow-programs', 'allow versions that run as external programs (default: as before, or off)')
    .option('--public', 'let anyone call this peer without a token, over libp2p and HTTP (default: as before, or off)')
    .option(
      '--online-keys <dir>',
      'keystore with a snapshot key and a timestamp key, or "none"; the peer then signs new snapshots and timestamps automatically, so authors do not have to sign them'
    )
    .option(
      '--signer <i/S>',
      'if several peers use --online-keys: the number of this peer, such as 1/2 for the first of two',
      parseSigner
    )
  addVerboseOption(command, "the peer's id and its public ticket")
  return addListenerOptions(addPassphraseOption(command))
    .option(
      '--set <name=value>',
      'store one of the settings below in config.json; may be repeated',
      collectOptionValues
    )
    .addHelpText('after', settingsHelp)
    .showHelpAfterError('(--help lists the options, and the settings that --set <name=value> changes)')
}

const settingsHelp = `
Settings, with examples (an empty value, as in --set metrics=, restores the default):
  metrics=127.0.0.1:9464          serve Prometheus metrics at /metrics
  upnp=true                       ask the router to forward a port to this peer
  mdns=true                       find peers with this setting in the local network
  bootstrap=<multiaddr>,…         connect to these peers first
  relay=false                     do not relay for members behind routers
  relay.mbits=10                  limit relaying; also relay.members and relay.connections
  bundleMbits.up=8                limit the sending of code, in Mbit/s; also bundleMbits.down
  dev={}                          do not rehearse patches; instar dev sets this for its peers
  sandbox.read=/opt/java,/srv/a   let the service read these paths; sandbox.write lets it write
  sandbox.hide=/usr/share/keys    hide these paths from the service
  sandbox=false                   give the service all rights of this user
  programLimits.memoryMiB=2048    limit each program; also programLimits.cpus; needs a cgroup
  http.version=2                  serve requests without an Instar-Version header with this version
  http.versions.2=8081            open a further listener whose default is version 2
  http.origins=https://a.example  let web pages of these origins call the service
  http.requireToken=true          require a token even from callers on this machine
  public=false                    undo --public; also allowPrograms, http.public and tcp.public
  selfUpdate=true                 install the authors' updates of Instar, which run outside the sandbox
  archive=true                    keep the code of all versions
  shareOutput=true                let support members read the output of a failed version
  replay=false                    keep no recent requests for the rehearsal of a release
  policy.ask=true                 install later versions only after instar peer approve
  notify=/usr/local/bin/on-event  run this shell command with each event as JSON
  timing.heapMiB=1024             see docs/reference/configuration.md for timing, queue and policy`

function toPeerSettings(options: Options, io: Io): Omit<NodeOptions, 'dataDirectory'> {
  return {
    ...omitUndefined({
      name: options.name,
      listen: options.listen,
      announce: options.announce?.filter(each => each !== 'none'),
      className: options.class,
      ...toListenerSettings(options),
      groups: options.group,
      labels: options.label,
      allowPrograms: options.allowPrograms,
      public: options.public,
      settings:
        options.channel === undefined ? options.set : [`policy.channel=${options.channel}`, ...(options.set ?? [])]
    }),
    ...resolveOnlineKeys(options, io)
  }
}

function resolveOnlineKeys(options: Options, io: Io): Pick<NodeOptions, 'onlineKeys'> {
  const { onlineKeys, signer } = options
  if (onlineKeys !== undefined && onlineKeys !== 'none')
    return {
      onlineKeys: { directory: resolve(io.cwd, onlineKeys), passphrase: createPassphraseSource(options, io), ...signer }
    }
  if (signer === undefined && options.passphraseFile === undefined) return {}
  throw new InstarError('BadInput', '--signer and --passphrase-file work only together with --online-keys: add it.')
}

/**
 * Parses a value such as `2/3`, which means that this peer is the second of three timestamp signers. The signers share out the document
 * numbers: each uses only the numbers `n` for which `n % signers === index`. So `2/3` becomes index 2, and `3/3` becomes index 0.
 *
 * @throws InvalidArgumentError
 */
function parseSigner(text: string): { index: number; signers: number } {
  const [, i = '', s = ''] = /^([1-9]\d?)\/([1-9]\d?)$/.exec(text) ?? []
  if (i === '' || Number(i) > Number(s))
    throw new InvalidArgumentError(
      'It must have the form i/S: for two signers, give 1/2 at the first and 2/2 at the second.'
    )
  return { index: Number(i) % Number(s), signers: Number(s) }
}

/** Checks that the folder is an existing peer's data directory. Otherwise a typo in `--data` would create a new data directory. */
async function assertPeerExists(dataDirectory: string): Promise<void> {
  const markerFiles = ['config.json', join('genesis', 'genesis.json')]
  if ((await Promise.all(markerFiles.map(sign => pathExists(join(dataDirectory, sign))))).includes(true)) return
  throw new InstarError(
    'BadInput',
    `There is no peer in ${dataDirectory}: join a network with instar join, or create one with instar network create. If a peer was there, mount its disk.`
  )
}

/** Collects the values of `--label region=eu`. @throws InvalidArgumentError */
function collectLabels(text: string, before: Labels = {}): Labels {
  if (text === 'none') return {}
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (name === undefined || value === undefined)
    throw new InvalidArgumentError('A label has the form <name>=<value>, for example region=eu.')
  const labels = { ...before, [name]: value }
  const problem = validateLabels(labels)
  if (problem !== undefined) throw new InvalidArgumentError(problem)
  return labels
}
