// A rehearsal runs a second instance of a program on a copy of the real data. Bubblewrap keeps that instance from causing harm: it sees the
// copy at the path of the real data, cannot write elsewhere, and has neither a network nor a view of other processes. This protects against
// accidents, not against a malicious program, which would get all rights with the real upgrade anyway.

import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, realpathSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { homedir, tmpdir } from 'node:os'
import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { errorCodeOf, InstarError, messageOf } from '@instar/core'
import { dataFolderOf } from '@instar/simulator-runtime/host'
import { readProc } from '../process/process-table.js'

/** The files and the network of an isolated command. */
export interface Isolation {
  /** The state directory of the running service. The command sees the files of `copy` in its place. */
  readonly real: string
  readonly copy: string
  readonly cwd: string
  /** The command's only connection to the outside. */
  readonly bridge?: BridgeEnd | undefined
}

const base = [
  '--ro-bind',
  '/',
  '/',
  '--dev',
  '/dev',
  '--proc',
  '/proc',
  '--unshare-pid',
  '--unshare-ipc',
  '--unshare-net'
]

/** Says why this machine cannot isolate a command, or returns `undefined` if it can. */
export function whyNotIsolated(): string | undefined {
  const { status, error, stderr } = spawnSync('bwrap', [...base, 'sh', '-c', ':'], {
    encoding: 'utf8',
    timeout: 10_000
  })
  if (status === 0) return undefined
  if (errorCodeOf(error) === 'ENOENT') return 'bubblewrap (`bwrap`) is not installed'
  return `bubblewrap does not work here (${error?.message ?? stderr.trim()})`
}

/** Returns the command line that runs `argv` in isolation. */
export function isolate(argv: readonly string[], { real, copy, cwd, bridge }: Isolation): string[] {
  // These folders contain the sockets of other services and of the peer, which work without a network.
  // Git servers rewrite `~/.ssh/authorized_keys` at the first start of each release, so they get an empty folder there.
  const hidden = realPaths(['/run', '/tmp', '/var/tmp', tmpdir(), dirname(real), join(homedir(), '.ssh')])
  const isHidden = (path: string): boolean => hidden.some(each => path.startsWith(`${each}/`))
  // Some databases keep their socket elsewhere, such as /var/lib/mysql. A read-only mount does not prevent a connection.
  const sockets = realPaths(readProc('net/unix').match(/(?<= )\/.*/g) ?? []).filter(
    path => !isHidden(path) && !path.startsWith('/dev/')
  )
  const searched = (process.env['PATH'] ?? '').split(delimiter)
  const tools = realPaths([process.execPath, ...searched]).filter(isHidden)
  return [
    ...['bwrap', ...base],
    ...sockets.flatMap(path => ['--ro-bind', '/dev/null', path]),
    ...hidden.flatMap(path => ['--perms', '1777', '--tmpfs', path]),
    ...tools.flatMap(path => mount('--ro-bind', path, path)),
    ...realPaths([cwd, bridge?.folder ?? '']).flatMap(path => mount('--bind', path, path)),
    ...mount('--bind', dataFolderOf(copy), realpathSync(dataFolderOf(real))),
    ...['--chdir', realpathSync(cwd), '--', ...(bridge?.prefix ?? []), ...argv]
  ]
}

/** `--dir` creates the parents so that all users can enter them. A program may switch to another user. */
function mount(kind: string, from: string, to: string): string[] {
  return ['--dir', dirname(to), kind, from, to]
}

function realPaths(paths: readonly string[]): string[] {
  return [...new Set(paths.filter(path => isAbsolute(path) && existsSync(path)).map(path => realpathSync(path)))]
}

/**
 * The inner half of a bridge, which runs as a child of the program. It tells the peer when the program's port is open, and stops the
 * program if the peer dies.
 */
const relay = `
const { connect, createServer } = require('node:net')
const [folder, port] = process.argv.slice(1)
const peer = connect(folder + '/peer').resume().on('error', () => {}).on('close', () => process.kill(0))
const server = createServer(outer => {
  const inner = connect(Number(port), '127.0.0.1').on('error', () => outer.destroy())
  outer.on('error', () => inner.destroy()).pipe(inner).pipe(outer)
})
const wait = () => {
  const probe = connect(Number(port), '127.0.0.1').on('error', () => setTimeout(wait, 20))
  probe.on('connect', () => probe.destroy() && server.listen(folder + '/program', () => peer.write('open')))
}
wait()`

/** Runs a `ready` command, and offers it the isolated program at the program's own port. */
const checkRelay = `
const { connect, createServer } = require('node:net')
const [folder, port, command, ...words] = process.argv.slice(1)
createServer(check => {
  const program = connect(folder + '/program').on('error', () => check.destroy())
  check.on('error', () => program.destroy()).pipe(program).pipe(check)
}).listen(Number(port), '127.0.0.1', () =>
  require('node:child_process').spawn(command, words, { stdio: 'inherit' }).on('exit', code => process.exit(code ?? 1))
)`

/** The part of a bridge that runs in the isolation of one command. */
interface BridgeEnd {
  readonly folder: string
  /** The words before the command that start this part. */
  readonly prefix: readonly string[]
}

/** Connects a port of this machine, and isolated `ready` commands, to the port of an isolated program through a Unix socket. */
export interface PortBridge {
  readonly program: BridgeEnd
  readonly check: BridgeEnd
  /** Rejects with ProcessNotStarted if the outer port cannot be opened. Never resolves. */
  readonly failed: Promise<never>
  close(): Promise<void>
}

/** Creates a bridge. The outer port opens only once the program listens, because an open port can be the program's `ready` check. */
export async function createPortBridge(ports: { readonly outer: number; readonly inner: number }): Promise<PortBridge> {
  // The path of a Unix socket must be short, so the folder is not in the data directory.
  const folder = realpathSync(await mkdtemp(join(tmpdir(), 'instar-port-')))
  const sockets = new Set<Socket>()
  const follow = (socket: Socket): Socket => {
    sockets.add(socket)
    return socket.on('error', () => socket.destroy()).on('close', () => sockets.delete(socket))
  }
  const outer = createServer(caller => {
    const program = follow(connect(join(folder, 'program'))).on('error', () => caller.destroy())
    follow(caller).pipe(program).pipe(caller)
  })
  const { promise: failed, reject } = Promise.withResolvers<never>()
  // The caller stops listening for a failure once the program is ready.
  failed.catch(() => undefined)
  outer.on('error', cause =>
    reject(new InstarError('ProcessNotStarted', `The rehearsal cannot get its port: ${messageOf(cause)}.`, { cause }))
  )
  const control = createServer(socket => follow(socket).once('data', () => outer.listen(ports.outer, '127.0.0.1')))
  await once(control.listen(join(folder, 'peer')), 'listening')
  const script = 'NODE_OPTIONS= "$0" -e "$1" "$2" "$3" & shift 3; exec "$@"'
  return {
    failed,
    program: { folder, prefix: ['sh', '-c', script, process.execPath, relay, folder, String(ports.inner)] },
    check: { folder, prefix: [process.execPath, '-e', checkRelay, folder, String(ports.inner)] },
    async close() {
      for (const socket of sockets) socket.destroy()
      for (const server of [outer, control]) server.close()
      // A leftover empty folder does no harm.
      await rm(folder, { recursive: true, force: true }).catch(() => undefined)
    }
  }
}
