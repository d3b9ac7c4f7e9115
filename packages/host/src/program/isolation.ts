// A rehearsal runs a second instance of a program on a copy of the real data. Bubblewrap keeps that instance from causing harm: it sees the
// copy at the path of the real data, cannot write elsewhere, and has neither a network nor a view of other processes. This protects against
// accidents, not against a malicious program, which would get all rights with the real upgrade anyway.

import { spawnSync } from 'node:child_process'
import { existsSync, realpathSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { errorCodeOf } from '@instar/core'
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

/** The part of a bridge that runs in the isolation of one command. */
export interface BridgeEnd {
  readonly folder: string
  /** The words before the command that start this part. */
  readonly prefix: readonly string[]
}
