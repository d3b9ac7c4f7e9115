import { join, resolve } from 'node:path'
import { defined, InstarError, type Labels, parseTicket, flawOfLabels } from '@instar/core'
import type { PeerOptions as NodeOptions } from '@instar/node'
import { isThere } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { type JsonOptions, dataDirectoryOf, addNameOption } from '../options/global.js'
import { addPassphraseOption, passphraseOf, type PassphraseOptions } from '../options/keystore.js'
import { addListenerOptions, listenersOf, type ListenerOptions } from '../options/listeners.js'
import { adoptHelp, copyHelp, maybeAdopt, type AdoptOptions } from '../options/program.js'
import { collect, orNone, parseCount } from '../options/values.js'
import { runPeer } from './run-peer.js'

interface Options extends JsonOptions, ListenerOptions, PassphraseOptions, ProgramLimitOptions {
  readonly data?: string
  readonly name?: string
  readonly listen?: readonly string[]
  readonly announce?: readonly string[]
  readonly relay?: NodeOptions['relay']
  readonly bundleMbits?: NodeOptions['bundleMbits']
  readonly upnp?: boolean
  readonly mdns?: boolean
  readonly bootstrap?: readonly string[]
  readonly class?: string
  readonly group?: readonly string[]
  readonly label?: Labels
  readonly confineHosts?: boolean
  readonly public?: boolean
  readonly allowPrograms?: boolean
  readonly metrics?: string | false
  readonly onlineKeys?: string
  readonly signer?: { readonly index: number; readonly signers: number }
}

export function addPeerStart(peer: Command): void {
  const command = peer
    .command('start')
    .summary('start a peer')
    .description(
      'Runs a peer in the foreground and prints its events. Ctrl-C stops the peer once the calls in progress have ended. A second Ctrl-C stops it immediately. In both cases, the peer keeps its state. The peer remembers its name and the options for addresses, HTTP, confinement and metrics, so you need to give them only once.'
    )
    .examples(
      'instar peer start --data ./one',
      'instar peer start --data ./one --listen /ip4/0.0.0.0/tcp/4001 --group north',
      'instar peer start --data ./one --listen /ip4/0.0.0.0/tcp/4001 --announce /ip4/192.0.2.7/tcp/4001',
      'instar peer start --data ./one --label region=eu --label rack=7',
      'instar peer start --data ./one --metrics 127.0.0.1:9464',
      'instar peer start --data ./one --online-keys ./online --passphrase-file ./secret --signer 1/2'
    )
    .run(async (io, options: Options) => {
      const dataDirectory = dataDirectoryOf(options, io)
      await assertBegun(dataDirectory)
      await runPeer(io, { dataDirectory, ...settingsOf(options, io) })
    })
  addSettings(command)
}

export function addJoin(program: Command): void {
  const command = program
    .command('join')
    .argument(
      '<ticket>',
      'a ticket from any peer of the network (see instar ticket), or - to read it from standard input'
    )
    .description(
      'Starts a new peer that joins the network of the ticket. The peer verifies the trust documents, fetches the code and runs until Ctrl-C. For later starts, use instar peer start. If all other peers have changed their addresses, run instar join with a new ticket on the existing data directory: the peer keeps its state and uses the new addresses. If the ticket contains an invitation, the peer also becomes a member. A ticket with an invitation is a secret, so you must pass it on standard input.'
    )
    .option('--adopt <dir>', adoptHelp)
    .option('--copy', copyHelp)
    .option('--at-version <number>', 'with --adopt: the version that wrote the imported data (default: 1)', parseCount)
    .examples('instar ticket --data ./one --keys ./keys | instar join - --data ./two')
    .run(async (io, argument: string, options: Options & AdoptOptions) => {
      const ticket = await ticketOf(argument, io)
      const dataDirectory = dataDirectoryOf(options, io)
      const settings = settingsOf(options, io)
      await maybeAdopt(options, dataDirectory, io)
      await runPeer(io, { dataDirectory, ticket, ...settings })
    })
  addSettings(command)
}

/** Reads the ticket. @throws InstarError BadTicket, or BadInput for an invitation on the command line */
async function ticketOf(argument: string, io: Io): Promise<string> {
  if (argument === '-') {
    const ticket = await (io.canAsk ? io.askSecret('Ticket: ') : io.readLine())
    parseTicket(ticket)
    return ticket
  }
  // Refuse an invitation as an argument: it is secret, and every user of this machine can read command lines.
  if (parseTicket(argument).invitation !== undefined)
    throw new InstarError(
      'BadInput',
      'This ticket contains a secret invitation, and other users of this machine can read command lines. Pass it on standard input: instar join - < ticket.txt'
    )
  return argument
}

function addAddressOptions(command: Command): Command {
  return command
    .option(
      '--listen <multiaddr>',
      'address to listen on; may be repeated (default: as before, or a free port on all interfaces)',
      collect
    )
    .option(
      '--announce <multiaddr>',
      'address at which other peers reach this peer, for example behind a router, or "none"; may be repeated (default: as before, or the addresses that it listens on)',
      collect
    )
    .option('--bootstrap <multiaddr>', 'a peer to connect to first; may be repeated', collect)
    .option(
      '--relay <limits>',
      'how much a publicly reachable peer relays for members behind routers, or "none" (default: as before, or members=128,connections=1024,mbits=100)',
      parseRelay
    )
    .option(
      '--bundle-mbits <limits>',
      'how fast the peer sends and fetches code, in Mbit/s, such as up=8,down=50, or "none" (default: as before, or none)',
      parseBundleMbits
    )
    .option('--upnp', 'ask the router to forward a port to this peer (default: as before, or off)')
    .option('--no-upnp', 'do not ask the router for a port')
    .option('--mdns', 'find other peers with --mdns in the local network (default: as before, or off)')
    .option('--no-mdns', 'do not look for peers in the local network')
}

function addSettings(command: Command): void {
  addAddressOptions(addNameOption(command))
    .option(
      '--class <name>',
      'the class that the peer runs (default: as before, the class in the invitation, or the only class of the network)'
    )
    .option('--group <name>', 'a replica group that the peer belongs to; may be repeated', collect)
    .option(
      '--label <name=value>',
      'a label that upgrade schedules can use to select peers, for example region=eu, or "none"; may be repeated (default: as before)',
      collectLabels
    )
    .option(
      '--confine-hosts',
      'sandbox the service: it can access only its own files and state, and cannot start processes or threads (default: as before, or off)'
    )
    .option('--no-confine-hosts', 'run the service code without restrictions')
    .option(
      '--allow-programs',
      'allow versions that run as external programs; a program has all rights of the user that runs the peer (default: as before, or off)'
    )
    .option('--no-allow-programs', 'refuse versions that run as external programs')
    .option('--public', 'let anyone call this peer without a token, over libp2p and HTTP (default: as before, or off)')
    .option('--no-public', 'undo --public')
    .option(
      '--metrics <[host:]port>',
      'serve Prometheus metrics over HTTP at /metrics, or "none"; the default host is 127.0.0.1 (default: as before, or none)',
      orNone
    )
    .option(
      '--online-keys <dir>',
      'keystore with a snapshot key and a timestamp key; the peer then signs new snapshots and timestamps automatically, so authors do not have to sign them'
    )
    .option(
      '--signer <i/S>',
      'if several peers use --online-keys: the number of this peer, such as 1/2 for the first of two',
      parseSigner
    )
  addPassphraseOption(addListenerOptions(addProgramLimitOptions(command)))
}

function settingsOf(options: Options, io: Io): Omit<NodeOptions, 'dataDirectory'> {
  return {
    ...defined({
      name: options.name,
      listen: options.listen,
      announce: options.announce?.filter(each => each !== 'none'),
      bootstrap: options.bootstrap,
      relay: options.relay,
      bundleMbits: options.bundleMbits,
      upnp: options.upnp,
      mdns: options.mdns,
      className: options.class,
      ...listenersOf(options),
      groups: options.group,
      labels: options.label,
      confineHosts: options.confineHosts,
      allowPrograms: options.allowPrograms,
      public: options.public,
      metrics: options.metrics
    }),
    programLimits: defined({ memoryMiB: options.programMemory, cpus: options.programCpus }),
    ...onlineKeysOf(options, io)
  }
}

function onlineKeysOf(options: Options, io: Io): Pick<NodeOptions, 'onlineKeys'> {
  const { onlineKeys, signer } = options
  if (onlineKeys !== undefined)
    return { onlineKeys: { directory: resolve(io.cwd, onlineKeys), passphrase: passphraseOf(options, io), ...signer } }
  if (signer === undefined && options.passphraseFile === undefined) return {}
  throw new InstarError('BadInput', '--signer and --passphrase-file work only together with --online-keys: add it.')
}

/**
 * Parses a value such as `2/3`, which means that this peer is the second of three timestamp signers. Each signer uses only the document
 * numbers that leave the remainder `index` when divided by `signers`. So `3/3` becomes index 0.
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

/** Parses `none`, or limits such as `members=20,mbits=10`. @throws InvalidArgumentError */
function parseRelay(text: string): NonNullable<NodeOptions['relay']> {
  if (text === 'none') return false
  const limits = text.split(',').map(each => {
    const [, name = '', value] = /^(members|connections|mbits)=([\d.]{1,9})$/.exec(each) ?? []
    if (Number(value) > 0) return [name, Number(value)] as const
    throw new InvalidArgumentError('Give none, or limits above 0 such as members=20,connections=200,mbits=10.')
  })
  return Object.fromEntries(limits)
}

/** Parses `none`, or limits such as `up=8,down=50`. @throws InvalidArgumentError */
function parseBundleMbits(text: string): NonNullable<NodeOptions['bundleMbits']> {
  const limits = (text === 'none' ? [] : text.split(',')).map(each => {
    const [, direction = '', mbits] = /^(up|down)=([\d.]{1,9})$/.exec(each) ?? []
    if (Number(mbits) >= 0.1) return [direction, Number(mbits)] as const
    throw new InvalidArgumentError('Give none, or limits of at least 0.1, such as up=8,down=50.')
  })
  return Object.fromEntries(limits)
}

/** Checks that the folder is an existing peer's data directory. Otherwise a typo in `--data` would create a new data directory. */
async function assertBegun(dataDirectory: string): Promise<void> {
  const signs = ['config.json', join('genesis', 'genesis.json')]
  if ((await Promise.all(signs.map(sign => isThere(join(dataDirectory, sign))))).includes(true)) return
  throw new InstarError(
    'BadInput',
    `There is no peer in ${dataDirectory}: join a network with instar join, or create one with instar network create.`
  )
}

/** Collects the values of `--label region=eu`. @throws InvalidArgumentError */
function collectLabels(text: string, before: Labels = {}): Labels {
  if (text === 'none') return {}
  const [, name, value] = /^([^=]+)=(.+)$/.exec(text) ?? []
  if (name === undefined || value === undefined)
    throw new InvalidArgumentError('A label has the form <name>=<value>, for example region=eu.')
  const labels = { ...before, [name]: value }
  const flaw = flawOfLabels(labels)
  if (flaw !== undefined) throw new InvalidArgumentError(flaw)
  return labels
}

/** The resource limits for external programs. A limit is `false` if the operator removes it. */
export interface ProgramLimitOptions {
  readonly programMemory?: number | false
  readonly programCpus?: number | false
}

function addProgramLimitOptions(command: Command): Command {
  return command
    .option(
      '--program-memory <size>',
      'memory limit for each external program and migration, such as 512M, 4G or none; the peer needs its own delegated cgroup (default: as before, or none)',
      toMiB
    )
    .option(
      '--program-cpus <number>',
      'how many processors each external program and migration may use, such as 0.5, 2 or none (no limit); the peer needs its own delegated cgroup (default: as before, or none)',
      toCpus
    )
}

function toMiB(text: string): number | false {
  if (text === 'none') return false
  const [, number, unit] = /^(\d{1,6}(?:\.\d+)?)([MG])(?:I?B)?$/.exec(text.toUpperCase()) ?? []
  const mebibytes = Math.round(Number(number) * (unit === 'G' ? 1024 : 1))
  if (mebibytes >= 1) return mebibytes
  throw new InvalidArgumentError('It must be a size such as 512M or 4G, or none.')
}

function toCpus(text: string): number | false {
  if (text === 'none') return false
  if (/^\d{1,4}(\.\d+)?$/.test(text) && Number(text) >= 0.01) return Number(text)
  throw new InvalidArgumentError('It must be a number of processors such as 0.5 or 2, at least 0.01, or none.')
}
