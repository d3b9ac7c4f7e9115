// All code of the authors starts through `startService`: hosts, programs, migrations, checks and rehearsals. With bubblewrap, each of them
// gets its own files (sandbox-view.ts) and its own process table (service-process.ts).

import { spawn, type ChildProcess } from 'node:child_process'
import { closeSync, existsSync, realpathSync, statSync, writeSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { userInfo } from 'node:os'
import { isAbsolute, resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { InstarError, invariant, messageOf } from '@instar/core'
import { isInside, onDisk, type DataPaths } from '@instar/disk'
import { hideDescriptors } from '@instar/simulator-runtime/confinement'
import * as z from 'zod'
import { findExecutable, systemPath } from './executables.js'
import { runtimeFolder, toProcess, toRuntimeFiles, type ContainerSettings } from './images/container-spec.js'
import { rootPath, type ImageRoot } from './images/image-root.js'
import { networkFiles, type Namespaces } from './namespaces.js'
import { hintForImage, oneUserFilter, toImageOptions } from './one-user/faked-root.js'
import { readProc } from './process-table.js'
import { idVariable } from './process-tree.js'
import { hintFor } from './sandbox-hint.js'
import {
  allPathsOf,
  placeOf,
  privatePaths,
  resolverPaths,
  socketPaths,
  systemPaths,
  toMountOptions,
  type View
} from './sandbox-view.js'
import {
  assertSpawned,
  followPlain,
  followSandbox,
  setStopMs,
  startKeeper,
  type ServiceProcess
} from './service-process.js'
import { inTerminal, type TerminalSize } from './terminal.js'

const paths = z.array(z.string().regex(/^\/[^/]/, 'expected absolute paths below /, with commas between them'))

/** The operator's setting `sandbox`. */
export const sandboxSchema = z.union(
  [z.literal(false), z.strictObject({ read: paths.optional(), write: paths.optional(), hide: paths.optional() })],
  'expected false, or paths in sandbox.read, sandbox.write and sandbox.hide'
)

/** What one process may use, besides the system, its home and the operator's grants. All mounted paths must exist. */
export interface Reach extends Partial<Pick<View, 'read' | 'write' | 'temporary' | 'hide'>> {
  /** A rehearsal gets an empty home, and cannot write to the operator's grants. */
  readonly isRehearsal?: boolean
  /** Makes the command see itself as the user `nobody`, for software that refuses to run as root. */
  readonly isUnprivileged?: boolean
  /** Default: true, except in a rehearsal. */
  readonly hasNetwork?: boolean
  /** Replaces the machine's network. */
  readonly namespaces?: Namespaces | undefined
  /** Further roots of `namespaces`, each of which covers the mount at its path. */
  readonly overlays?: ReadonlyArray<{ readonly name: string; readonly path: string }>
  /** One of the roots of `namespaces`. The command then sees only that root and its mounts. */
  readonly image?: ImageRoot | undefined
  /** Makes a container of the image, in this network. */
  readonly container?: (ContainerSettings & { readonly network: Namespaces | 'machine' }) | undefined
}

/** A command that runs code of the authors. */
export interface ServiceCommand {
  /** The executable and its arguments. A name with a slash is relative to `cwd`. Other names are looked up in the `PATH` of `env`. */
  readonly argv: readonly string[]
  /** The working directory, as the command sees it. */
  readonly cwd?: string
  /** The whole environment. The command inherits no variable from the peer. */
  readonly env: Readonly<Record<string, string | undefined>>
  readonly stdio: ReadonlyArray<'ignore' | 'pipe' | 'ipc'>
  readonly reach?: Reach
  /** Gives the command a terminal, to which its input and output lead. */
  readonly terminal?: TerminalSize | undefined
  /** The running container in which the command starts, as with `docker exec`. */
  readonly inside?: Pick<ServiceProcess, 'runtimePid'> | undefined
  /** How long the command may take to save its data after a crash of the peer. */
  readonly stopMs?: number | undefined
}

/** What all sandboxes of one peer have in common. */
export interface Sandbox extends Pick<View, 'hide' | 'hostile'> {
  /** The words that start bubblewrap. */
  readonly bubblewrap: readonly string[]
  readonly read: readonly string[]
  readonly write: readonly string[]
  /** The paths among `read` and `write` that the operator has named. */
  readonly granted: readonly string[]
  readonly home: string
}

/** The sandbox of a peer, or the reason why the peer has none. */
export interface FoundSandbox {
  readonly sandbox?: Sandbox
  readonly whyNoSandbox?: string
}

/**
 * Tries the sandbox for a peer that starts, and remembers if it works.
 *
 * @param keys the folders with keys that the peer knows of
 * @throws InstarError BadConfig if the peer has had a sandbox before and cannot have one now, DiskFull
 */
export async function findSandbox(
  peer: DataPaths,
  setting: z.infer<typeof sandboxSchema> = {},
  keys: readonly string[] = [],
  installed: readonly string[] = []
): Promise<FoundSandbox> {
  if (setting === false) return { whyNoSandbox: 'it is switched off: restart the peer with --set sandbox= to use it' }
  const [read = [], write = []] = [setting.read, setting.write].map(each => each?.map(path => resolve(path)))
  const secrets = [...privatePaths('/etc'), ...privatePaths('/usr/local')]
  const sandbox: Sandbox = {
    bubblewrap: findBubblewrap(),
    read: [...systemPaths(), ...installed, ...read],
    write,
    granted: [...read, ...write],
    home: peer.home,
    hide: [
      ...[peer.root, ...homesOfUser(), ...keys, ...(setting.hide ?? [])].flatMap(each => [each, ...allPathsOf(each)]),
      ...secrets.filter(path => ![...read, ...write].some(granted => isInside(granted, path)))
    ],
    hostile: [peer.state, peer.scratch, peer.home, ...write]
  }
  const whyNoSandbox = await obstacleTo(sandbox)
  const hasHadOne = existsSync(peer.sandboxed)
  if (whyNoSandbox === undefined) {
    if (!hasHadOne) await onDisk(peer.sandboxed, () => writeFile(peer.sandboxed, '', { mode: 0o600 }))
    await onDisk(peer.home, () => mkdir(peer.home, { recursive: true, mode: 0o700 }))
    return { sandbox }
  }
  if (!hasHadOne) return { whyNoSandbox }
  throw new InstarError(
    'BadConfig',
    `This peer has had a sandbox, but now ${whyNoSandbox}, or run the service without one with --set sandbox=false.`
  )
}

/** Starts code of the authors in a session of its own, and in the sandbox if there is one. Throws if no process can be created. */
export function startService(command: ServiceCommand, sandbox: Sandbox | undefined): ServiceProcess {
  if (sandbox === undefined)
    return followPlain(spawnDetached({ ...command, argv: inTerminal(command.argv, command.terminal) }, command.stdio))
  if (command.inside !== undefined) return followPlain(spawnInside(command))
  return startSandbox(command, sandbox, startKeeper(command.stopMs ?? 0, command.reach?.image?.stopSignal))
}

/**
 * Sets up the sandbox of a command without an image. The command starts only at `begin`. Throws if no process can be created.
 *
 * @param pipe a named pipe that is open for reading and writing. Bubblewrap would also begin if its pipe closed, as it would in a crash of
 *   the peer. This pipe cannot close, because bubblewrap itself can write to it.
 */
export function prepareService(
  command: ServiceCommand,
  sandbox: Sandbox,
  pipe: number
): { readonly process: ServiceProcess; readonly begin: () => void } {
  // A command that has not begun has nothing to save.
  const keeper = startKeeper(0)
  const begin = (): void => {
    setStopMs(keeper, command.stopMs ?? 0)
    writeSync(pipe, '\n')
  }
  return { process: startSandbox(command, sandbox, keeper, pipe), begin }
}

/** Describes all that the sandbox of a command without an image gets. The text also changes if a mounted or hidden path is replaced. */
export function describeSandbox(
  { argv, cwd, env, reach = {}, stopMs }: Omit<ServiceCommand, 'stdio'>,
  sandbox: Sandbox
): string {
  const view = viewOf(sandbox, reach)
  const inodes = [...view.read, ...view.write, ...view.hide].map(each => {
    const path = typeof each === 'string' ? each : each.from
    const found = existsSync(path) ? statSync(path) : undefined
    return [found?.dev, found?.ino]
  })
  return JSON.stringify([argv, cwd, env, stopMs, reach, view, inodes])
}

function startSandbox(command: ServiceCommand, sandbox: Sandbox, keeper: ChildProcess, pipe?: number): ServiceProcess {
  const { env, reach = {} } = command
  const { namespaces, image, container } = reach
  const [argsAt, infoAt, statusAt] = [command.stdio.length, command.stdio.length + 1, command.stdio.length + 2]
  const opened: number[] = []
  let output: ReturnType<Namespaces['openPipes']> | undefined
  const info = keeper.stdio[3] as Socket
  try {
    const view = viewOf(sandbox, reach)
    const inner = enterImage(command, sandbox, view, statusAt + 1)
    const options = toArgs([
      ...toMountOptions(view, descriptor => statusAt + inner.inputs.length + opened.push(descriptor)),
      ...processOptions(command, sandbox),
      ...inner.options,
      ...['--info-fd', `${infoAt}`, '--json-status-fd', `${statusAt}`],
      ...(pipe === undefined ? [] : ['--block-fd', `${statusAt + inner.inputs.length + opened.length + 1}`])
    ])
    // The environment goes through a pipe. A command line would show its secrets, and `LD_PRELOAD` would act on bubblewrap itself.
    const bubblewrap = [...(namespaces?.prefix(container?.network) ?? []), ...sandbox.bubblewrap]
    const words = [...bubblewrap, '--args', `${argsAt}`, '--', ...inTerminal(inner.words, command.terminal)]
    const outer = { argv: words, cwd: '/', env: { [idVariable]: env[idVariable] } }
    const pipes = inner.inputs.map(() => 'pipe' as const)
    // Images often write their logs to /dev/stdout. That path cannot be opened if it leads to a socket, which Node would use.
    output = image && namespaces?.openPipes()
    const stdio = command.stdio.map((each, i) => output?.writers[i - 1] ?? each)
    const child = spawnDetached(outer, [
      ...stdio,
      'pipe',
      info,
      'pipe',
      ...pipes,
      ...opened,
      ...(pipe === undefined ? [] : [pipe])
    ])
    if (output !== undefined) Object.assign(child, { stdout: output.readers[0], stderr: output.readers[1] })
    fill(child.stdio[argsAt] as Socket, options)
    for (const [i, bytes] of inner.inputs.entries()) fill(child.stdio[statusAt + 1 + i] as Socket, bytes)
    const started: ServiceProcess = {
      ...followSandbox(child, keeper, child.stdio[statusAt] as Socket, image?.stopSignal, container !== undefined),
      hintFor: each => (image === undefined ? hintFor(each, view) : container ? undefined : hintForImage(each, image))
    }
    namespaces?.add(started)
    return started
  } finally {
    // If bubblewrap has not started, this also ends the keeper.
    info.destroy()
    for (const descriptor of [...opened, ...(output?.writers ?? [])]) closeSync(descriptor)
  }
}

/** Returns the words that run in the sandbox, its further options, and the contents of the pipes with the numbers from `at` on. */
function enterImage(command: ServiceCommand, sandbox: Sandbox, view: View, at: number) {
  const { argv, cwd = '/', env, reach: { namespaces, image, container } = {} } = command
  if (namespaces === undefined || image === undefined) return { words: argv, options: [], inputs: [] }
  const shown = [...view.read, ...view.write].map(placeOf)
  const paths = sandbox.granted.filter(path => shown.includes(path)).map(path => ({ from: path, to: path }))
  if (container !== undefined) {
    // Unlike bubblewrap, crun could make a read-only mount of the sandbox writable.
    const writable = [...view.write, ...overlaysOf(command.reach)].map(placeOf)
    const limit = (each: ImageRoot['mounts'][number]) =>
      writable.includes(each.from) ? each : { ...each, isReadOnly: true }
    const root = { ...image, mounts: [...paths, ...image.mounts].map(limit) }
    const texts = toRuntimeFiles(command, root, container, container.network !== 'machine')
    return {
      words: [...crun(), 'run', '--bundle', runtimeFolder, containerName],
      options: [
        ...texts.flatMap(([name], i) => ['--perms', '644', '--file', `${at + i}`, `${runtimeFolder}/${name}`]),
        ...Object.values(container.devices ?? {}).flatMap(path => ['--dev-bind', path, path])
      ],
      inputs: texts.map(([, content]) => Buffer.from(content))
    }
  }
  const files = networkFiles.map(name => ({ from: `/instar/${name}`, to: `/etc/${name}` }))
  // A file that the authors have mounted replaces the peer's file.
  const mounts = [...files, ...paths, ...image.mounts]
  const options = toImageOptions({ ...image, mounts }, namespaces.fromOutside(namespaces.pathOfRoot(image.name)), cwd)
  return {
    words: [bubblewrapOf(sandbox), '--args', `${at}`, '--seccomp', `${at + 1}`, '--', ...argv],
    options: [],
    inputs: [toArgs([...options, ...toEnvironmentOptions(env)]), oneUserFilter()]
  }
}

/** Each container has a sandbox of its own, so all can have the same name. */
const containerName = 'service'

/** The launcher limits the whole sandbox, so crun needs no cgroup. */
function crun(): [string, ...string[]] {
  const file = realpathSync(findExecutable('crun', systemPath()) ?? '/usr/bin/crun')
  return [file, '--root', `${runtimeFolder}/state`, '--cgroup-manager=disabled']
}

function spawnInside(command: ServiceCommand): ChildProcess {
  const { env, stdio, inside, reach: { namespaces, image, container } = {} } = command
  invariant(
    namespaces !== undefined && image !== undefined && container !== undefined,
    'only a container takes further commands'
  )
  // If the container does not run, `nsenter` fails.
  const enter = [
    ...namespaces.prefix(container.network),
    'nsenter',
    `--target=${inside?.runtimePid?.() ?? 0}`,
    '--mount',
    '--pid'
  ]
  const exec = [...crun(), 'exec', '--process', `/dev/fd/${stdio.length}`, containerName]
  // Such a command can open /dev/stdin and /dev/stdout only if they are pipes. Node would use sockets.
  const needsPipes = stdio[0] === 'pipe' && command.terminal === undefined
  const input = needsPipes ? ['/bin/sh', '-c', '{ cat <&9 2>&- & } 9<&0 | "$@"', 'sh'] : []
  const argv = [...input, ...enter, '--', ...inTerminal(exec, command.terminal)]
  const file = namespaces.openText(JSON.stringify(toProcess(command, image, container)))
  let output: ReturnType<Namespaces['openPipes']> | undefined
  try {
    if (needsPipes) output = namespaces.openPipes()
    const outer = { argv, cwd: '/', env: { PATH: systemPath(), [idVariable]: env[idVariable] } }
    const child = spawnDetached(outer, [...stdio.map((each, i) => output?.writers[i - 1] ?? each), file])
    return Object.assign(child, output && { stdout: output.readers[0], stderr: output.readers[1] })
  } finally {
    for (const descriptor of [file, ...(output?.writers ?? [])]) closeSync(descriptor)
  }
}

function toArgs(options: readonly string[]): Buffer {
  if (options.some(each => each.includes('\0'))) throw new Error('its environment contains a null character')
  return Buffer.from(`${options.join('\0')}\0`)
}

function fill(pipe: Socket, bytes: Buffer): void {
  // The write fails only if bubblewrap has ended, which its exit reports.
  pipe.on('error', () => undefined).end(bytes, () => pipe.destroy())
}

function bubblewrapOf({ bubblewrap }: Sandbox): string {
  return realpathSync(bubblewrap.at(-1) ?? '')
}

function spawnDetached(
  { argv: [file = '', ...args], cwd, env }: Pick<ServiceCommand, 'argv' | 'cwd' | 'env'>,
  given: ReadonlyArray<ServiceCommand['stdio'][number] | Socket | number>
) {
  const stdio = [...given, ...hideDescriptors(given.length)]
  return assertSpawned(spawn(file, args, { cwd, env, stdio, detached: true, serialization: 'advanced' }))
}

function viewOf(sandbox: Sandbox, reach: Reach): View {
  const { write = [], temporary = [], hide = [], isRehearsal } = reach
  const read = [
    ...(reach.read ?? []),
    ...(reach.image === undefined ? [] : [reach.container ? crun()[0] : bubblewrapOf(sandbox)])
  ]
  const { home, hostile } = sandbox
  const present = (list: readonly string[]): string[] => list.filter(path => existsSync(path))
  const view = {
    read: [...present(sandbox.read), ...read],
    // An earlier process of the service could have made any of these paths a link.
    write: write.map(each => (typeof each === 'string' ? { from: each, to: each } : each)),
    // Crun refuses a machine that has cgroups of both versions, even if it uses none.
    temporary: ['/tmp', '/var/tmp', ...temporary, ...(reach.container ? [runtimeFolder, '/sys/fs/cgroup'] : [])],
    hide: [...sandbox.hide, ...hide],
    shared: [...sharedOf(reach), ...overlaysOf(reach)],
    hostile
  }
  if (isRehearsal === true) {
    // The rehearsal's own folders hold the sockets through which the peer reaches it.
    const sockets = socketPaths().filter(path => !write.some(each => isInside(placeOf(each), path)))
    return {
      ...view,
      read: [...present([...sandbox.read, ...sandbox.write]).filter(path => !statSync(path).isSocket()), ...read],
      temporary: [...view.temporary, home],
      hide: [...view.hide, ...sockets]
    }
  }
  return {
    ...view,
    read: [...resolverPaths(), ...view.read],
    write: [...present([...sandbox.write, home]), ...view.write]
  }
}

/** Root keeps these capabilities, so that its program can use the files of other users and switch to them. None can change a mount. */
const capabilitiesOfRoot = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'NET_BIND_SERVICE']

function processOptions({ cwd = '/', env, reach = {} }: ServiceCommand, { home }: Sandbox): string[] {
  const { namespaces, image, hasNetwork = reach.isRehearsal !== true || namespaces !== undefined } = reach
  const common = ['--unshare-pid', '--unshare-ipc', ...(hasNetwork ? [] : ['--unshare-net']), '--cap-drop', 'ALL']
  const asUser = (uid = 0, gid = 0): string[] => ['--unshare-user', '--uid', `${uid}`, '--gid', `${gid}`]
  // These capabilities count only in the user namespace of the containers. Crun drops most of them before it starts the command.
  if (reach.container !== undefined) return ['--unshare-pid', '--cap-add', 'ALL', '--chdir', '/']
  // With the id 0, the second bubblewrap would need a capability.
  if (image !== undefined) return [...common, ...asUser(1, 1), '--chdir', '/']
  const options = [...common, '--chdir', cwd, ...toEnvironmentOptions({ ...env, HOME: home, TMPDIR: undefined })]
  if (reach.isUnprivileged === true) return [...options, ...asUser(65_534, 65_534)]
  if (process.getuid?.() === 0) return [...options, ...capabilitiesOfRoot.flatMap(name => ['--cap-add', `CAP_${name}`])]
  return namespaces === undefined ? options : [...options, ...asUser(process.getuid?.(), process.getgid?.())]
}

function toEnvironmentOptions(env: ServiceCommand['env']): string[] {
  return Object.entries(env).flatMap(([name, value]) => (value === undefined ? [] : ['--setenv', name, value]))
}

function overlaysOf({ namespaces, overlays = [] }: Reach = {}): View['shared'] {
  return overlays.map(({ name, path }) => {
    invariant(namespaces !== undefined, 'an overlay lies in namespaces')
    return { from: namespaces.pathOfRoot(name), to: path, option: '--bind' }
  })
}

/** Lists the mounts that come from the namespaces of a command. */
function sharedOf({ namespaces, image }: Reach): View['shared'] {
  if (namespaces === undefined) return []
  if (image !== undefined)
    return [
      { from: namespaces.pathOfRoot(image.name), to: rootPath, option: '--bind' },
      ...networkFiles.map(
        name => ({ from: namespaces.pathOfFile(name), to: `/instar/${name}`, option: '--ro-bind' }) as const
      )
    ]
  if (!existsSync('/etc/hosts')) return []
  return [{ from: namespaces.pathOfFile('hosts'), to: realpathSync('/etc/hosts'), option: '--ro-bind' }]
}

function homesOfUser(): string[] {
  const homes = [process.env['HOME'] ?? '']
  try {
    homes.push(userInfo().homedir)
  } catch {
    // In a container, the user may have no entry in /etc/passwd.
  }
  // Some system users have a folder of programs as their home.
  return homes.filter(path => isAbsolute(path) && !/^(\/usr)?\/(s?bin)?$/.test(path))
}

/** Returns no words if bubblewrap is not installed. */
function findBubblewrap(): string[] {
  const [bwrap, setpriv] = [findExecutable('bwrap'), findExecutable('setpriv')]
  if (bwrap === undefined) return []
  // Bubblewrap refuses to run with a capability. The systemd unit gives one to a peer that has a port below 1024.
  const hasCapability = /^CapAmb:\s+0*[1-9a-f]/m.test(readProc('self/status'))
  return hasCapability && setpriv !== undefined ? [setpriv, '--inh-caps=-all', '--', bwrap] : [bwrap]
}

/** Starts Node in a sandbox. If that fails, says why and what to do. */
async function obstacleTo(sandbox: Sandbox): Promise<string | undefined> {
  if (process.platform !== 'linux') return 'bubblewrap needs Linux: move the peer there'
  if (sandbox.bubblewrap.length === 0) return 'bubblewrap (`bwrap`) is not installed: install the package bubblewrap'
  const [argv, stdio] = [
    [process.execPath, '--version'],
    ['ignore', 'ignore', 'pipe']
  ] as const
  try {
    const probe = startService({ argv, stdio, env: {}, reach: { isRehearsal: true } }, sandbox)
    const [output, { code }] = await Promise.all([
      text(probe.child.stderr as Socket),
      probe.ended.finally(() => probe.kill())
    ])
    if (code === 0) return undefined
    return `bubblewrap does not work here (${output.trim().split('\n')[0] ?? ''}): update it, and allow it to create user namespaces`
  } catch (cause) {
    throw new InstarError('ProcessNotStarted', `The sandbox cannot be set up: ${messageOf(cause)}.`, { cause })
  }
}
