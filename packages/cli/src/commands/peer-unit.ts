import { readFile, realpath, stat } from 'node:fs/promises'
import { userInfo } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { InstarError, maybeParseJson, unlessMissing } from '@instar/core'
import { toPathError } from '@instar/node/control'
import type { Command } from '../command.js'
import type { Io } from '../io.js'
import { dataDirectoryOf, type PeerOptions } from '../options/global.js'
import { assertStartOptions } from './peer-start.js'

export function addPeerUnit(peer: Command): void {
  peer
    .command('unit')
    .argument('[options...]', 'after --: options of instar peer start that the peer does not remember')
    .summary('print a systemd unit that runs this peer')
    .description(
      'Prints a systemd unit for this peer and this installation of Instar. The unit runs as the owner of the data directory, and can write only there, to an adopted folder and to the folders that you have bound. Print it again after you bind a folder. Start the peer once by hand first, so that it stores its options.'
    )
    .without('--timeout')
    .examples(
      'instar peer unit --data /var/lib/instar > /etc/systemd/system/instar.service',
      'instar peer unit -- --online-keys /etc/instar/keys'
    )
    .run(async (io, words: readonly string[], options: PeerOptions) => {
      const directory = dataDirectoryOf(options, io)
      const installed = await findInstalled(directory).catch((thrown: unknown) => {
        throw toPathError(directory, thrown) ?? thrown
      })
      const lines = unitLines(installed, await startWords(peer, words, directory, io))
      io.result({ lines }, () => lines)
    })
}

const pathOptions = ['--online-keys', '--passphrase-file']

/** Checks the options for `instar peer start`, and makes their paths absolute, because systemd starts the peer in another folder. */
async function startWords(peer: Command, given: readonly string[], dataDirectory: string, io: Io): Promise<string[]> {
  const words = given.flatMap(word => /^(--[\w-]+)=(.*)$/s.exec(word)?.slice(1) ?? word)
  const start = peer.commands.find(each => each.name() === 'start')
  const { operands = [], unknown = [] } = start?.parseOptions(words) ?? {}
  const [wrong] = [...operands, ...unknown]
  if (wrong !== undefined)
    throw new InstarError('BadInput', `instar peer start has no option ${wrong}: see instar peer start --help.`)
  if (words.includes('--set')) await assertStartOptions({ dataDirectory }, start?.opts() ?? {}, io)
  return words.map((word, i) => (pathOptions.includes(words[i - 1] ?? '') ? resolve(io.cwd, word) : word))
}

interface Installed {
  readonly user: string
  readonly data: string
  /** The data directory, and the folders that the operator has named. */
  readonly writable: readonly string[]
  readonly hasLowPort: boolean
  /** The paths that the operator has granted to the service. */
  readonly sandbox: { readonly read?: readonly string[]; readonly write?: readonly string[] }
}

async function findInstalled(directory: string): Promise<Installed> {
  const config = await readFile(join(directory, 'config.json'), 'utf8').catch(unlessMissing)
  if (config === undefined)
    throw new InstarError(
      'BadInput',
      `No peer has run in ${directory} yet: run instar join or instar peer start once, or name another directory with --data.`
    )
  const data = await realpath(directory)
  const { writableFolders } = await import('@instar/node/backup')
  const bindings = (await readFile(join(data, 'service-config.json'), 'utf8').catch(unlessMissing)) ?? ''
  const { uid } = await stat(data)
  return {
    sandbox: { ...(maybeParseJson(config) as Partial<Installed> | undefined)?.sandbox },
    user: uid === process.getuid?.() ? userInfo().username : String(uid),
    data,
    writable: await writableFolders(data),
    // A listening address ends with its port. The addresses of other peers end with their id.
    hasLowPort: [
      ...config.matchAll(/(?:\/tcp\/|"(?:address|metrics)": ?"(?:[^"]*:)?)([1-9]\d*)"/g),
      ...bindings.matchAll(/"endpoint\.\w+": ?"(?:[^"]*:)?([1-9]\d*)"/g)
    ].some(([, port]) => Number(port) < 1024)
  }
}

function unitLines({ user, data, writable, hasLowPort, sandbox }: Installed, words: readonly string[]): string[] {
  const { read = [], write = [] } = sandbox
  const instar = [process.execPath, fileURLToPath(new URL('../../bin/instar.js', import.meta.url))]
  const command = (...rest: readonly string[]): string =>
    [...instar, 'peer', ...rest, '--data', data].map(word => quoted(word).replaceAll('$', '$$$$')).join(' ')
  const uses = (folder: RegExp): boolean =>
    [...instar, ...writable, ...read, ...write, ...words].some(path => folder.test(path))
  return [
    '[Unit]',
    'Description=Instar peer',
    'Wants=network-online.target',
    'After=network-online.target',
    `RequiresMountsFor=${writable.map(quoted).join(' ')}`,
    '',
    '[Service]',
    `User=${user}`,
    `ExecStart=${command('start', ...words)}`,
    '# The peer ends running calls first, and then stops its service.',
    `ExecStop=-${command('stop', '--timeout', '10m')}`,
    '# If the peer crashes, its program gets SIGTERM and has time to save its data.',
    'KillMode=control-group',
    "# Must be longer than a program's --stop-timeout.",
    'TimeoutStopSec=10min',
    'Restart=on-failure',
    'RestartSec=5',
    '# Exit code 2: the command line or config.json is wrong, and would be wrong again.',
    'RestartPreventExitStatus=2',
    '# Lets the peer limit its programs. A program that runs out of memory must not stop the peer.',
    'Delegate=yes',
    'OOMPolicy=continue',
    'NoNewPrivileges=yes',
    ...(hasLowPort ? ['AmbientCapabilities=CAP_NET_BIND_SERVICE'] : []),
    uses(/^(\/var)?\/tmp\//) ? 'ReadWritePaths=/tmp' : 'PrivateTmp=yes',
    'ProtectSystem=strict',
    `ProtectHome=${uses(/(^|=)\/(home|root|run\/user)\b/) ? 'read-only' : 'yes'}`,
    `ReadWritePaths=${writable.map(quoted).join(' ')}`,
    // With the dash, a granted path may be missing.
    ...write.map(path => `ReadWritePaths=${quoted(`-${path}`)}`),
    '',
    '[Install]',
    'WantedBy=multi-user.target'
  ]
}

/** Writes one word for systemd, which splits at spaces and expands `%`. */
function quoted(word: string): string {
  return /^[\w/.:=@+-]+$/.test(word) ? word : JSON.stringify(word).replaceAll('%', '%%')
}
