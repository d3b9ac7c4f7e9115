import { join, resolve } from 'node:path'
import { defined, InstarError, type Labels } from '@instar/core'
import type { PeerOptions as NodeOptions } from '@instar/node'
import { isThere } from '@instar/node/control'
import { InvalidArgumentError } from 'commander'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { addJsonOption, dataHelp, type JsonOptions } from '../options/common.js'
import { dataDirectoryOf } from '../options/data-directory.js'
import { addListenerOptions, listenersOf, type ListenerOptions } from '../options/listeners.js'
import { collectLabels } from '../options/labels.js'
import { collect } from '../options/numbers.js'
import { addPassphraseOption, passphraseOf, type PassphraseOptions } from '../options/passphrase.js'
import { addProgramLimitOptions, type ProgramLimitOptions } from '../options/program-limits.js'
import { runPeer } from '../peer/run-peer.js'

interface Options extends JsonOptions, ListenerOptions, PassphraseOptions, ProgramLimitOptions {
  readonly data?: string
  readonly listen?: readonly string[]
  readonly announce?: readonly string[] | false
  readonly bootstrap?: readonly string[]
  readonly class?: string
  readonly group?: readonly string[]
  /** The peer's labels, or `false` to remove all labels (`--no-label`). */
  readonly label?: Labels | false
  readonly confineHosts?: boolean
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
      'Runs a peer in the foreground and prints its events. Ctrl-C stops the peer once the calls in progress have ended. A second Ctrl-C stops it immediately. In both cases, the peer keeps its state. The peer remembers the options for addresses, HTTP, confinement and metrics, so you need to give them only once.'
    )
    .option('--data <dir>', dataHelp)
    .option(
      '--listen <multiaddr>',
      'address to listen on; may be repeated (default: as before, or a free port on all interfaces)',
      collect
    )
    .option(
      '--announce <multiaddr>',
      'address at which other peers reach this peer, for example behind a router; may be repeated (default: as before, or the addresses that it listens on)',
      collect
    )
    .option('--no-announce', 'announce only the addresses that the peer listens on')
    .option('--bootstrap <multiaddr>', 'a peer to connect to first; may be repeated', collect)
    .option('--class <name>', 'the class that the peer runs (default: as before, or the only class of the network)')
    .option('--group <name>', 'a replica group that the peer belongs to; may be repeated', collect)
    .option(
      '--label <name=value>',
      'a label that upgrade schedules can use to select peers, for example region=eu; may be repeated (default: as before)',
      collectLabels
    )
    .option('--no-label', 'remove all labels of the peer')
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
    .option(
      '--metrics <[host:]port>',
      'serve Prometheus metrics over HTTP at /metrics; the default host is 127.0.0.1 (default: as before, or off)'
    )
    .option('--no-metrics', 'serve no metrics')
    .option(
      '--online-keys <dir>',
      'keystore with a snapshot key and a timestamp key; the peer then signs new snapshots and timestamps automatically, so authors do not have to sign them'
    )
    .option(
      '--signer <i/S>',
      'if several peers use --online-keys: the number of this peer, such as 1/2 for the first of two',
      parseSigner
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
      await runPeer(io, {
        dataDirectory,
        ...defined({
          listen: options.listen,
          announce: options.announce === false ? [] : options.announce,
          bootstrap: options.bootstrap,
          className: options.class,
          ...listenersOf(options),
          groups: options.group,
          labels: options.label === false ? {} : options.label,
          confineHosts: options.confineHosts,
          allowPrograms: options.allowPrograms,
          metrics: options.metrics
        }),
        programLimits: defined({ memoryMiB: options.programMemory, cpus: options.programCpus }),
        ...onlineKeysOf(options, io)
      })
    })
  addProgramLimitOptions(command)
  addListenerOptions(command)
  addJsonOption(addPassphraseOption(command))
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

/** Checks that the folder is an existing peer's data directory. Otherwise a typo in `--data` would create a new data directory. */
async function assertBegun(dataDirectory: string): Promise<void> {
  const signs = ['config.json', join('genesis', 'genesis.json')]
  if ((await Promise.all(signs.map(sign => isThere(join(dataDirectory, sign))))).includes(true)) return
  throw new InstarError(
    'BadInput',
    `There is no peer in ${dataDirectory}: join a network with instar join, or create one with instar network create.`
  )
}
