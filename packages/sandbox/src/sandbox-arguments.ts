// Builds the command lines of bubblewrap and crun, without I/O. The code in sandbox.ts opens the necessary pipes and files, and starts the processes.

import { resolve } from 'node:path'
import { invariant } from '@instar/formats'
import { isInsideFolder, type DataPaths } from '@instar/disk'
import { systemPath } from './executables.js'
import { buildOciRuntimeFiles, crunRuntimeFolder, toOciProcess } from './images/container-spec.js'
import { imageRootMountPoint, type ImageRoot } from './images/image-root.js'
import { prepareSubpathMounts } from './images/subpaths.js'
import { toOverlayCommandPrefix } from './live-mounts.js'
import type { MachineInfo } from './machine.js'
import { networkConfigFiles } from './namespaces.js'
import { buildSingleUserSeccompFilter, toSingleUserImageOptions } from './one-user/faked-root.js'
import { commandIdVariable } from './process-tree.js'
import { mountSourceOf, mountTargetOf, type SandboxFileSystemView, toBubblewrapMountOptions } from './sandbox-view.js'
import type { SandboxAccess, SandboxConfig, ServiceCommand } from './service-command.js'
import { wrapInTerminal } from './terminal.js'

/**
 * The paths that configure a sandbox: `read`, `write` and `hide` come from the operator's `sandbox` setting, `keys` are the folders that
 * contain keys, and `installed` are the folders of Instar itself.
 */
type NamedPaths = Partial<Record<'read' | 'write' | 'hide' | 'keys' | 'installed', readonly string[] | undefined>>

/** Decides which paths all sandboxes of a peer mount, and which they hide. */
export function buildSandboxConfig(peer: DataPaths, named: NamedPaths, machine: MachineInfo): SandboxConfig {
  const { hide = [], keys = [], installed = [] } = named
  const [read = [], write = []] = [named.read, named.write].map(each => each?.map(path => resolve(path)))
  const secrets = [...machine.privatePaths('/etc'), ...machine.privatePaths('/usr/local')]
  return {
    bubblewrap: machine.findBubblewrap(),
    system: [...machine.systemPaths(), ...installed],
    read,
    write,
    granted: [...read, ...write],
    home: peer.home,
    hide: [
      ...[peer.root, ...machine.homesOfUser(), ...keys, ...hide].flatMap(each => [each, ...machine.allPathsOf(each)]),
      ...secrets.filter(path => ![...read, ...write].some(granted => isInsideFolder(granted, path)))
    ],
    hostile: [peer.state, peer.scratch, peer.home, ...write]
  }
}

/**
 * Builds the command line that starts a command in a new sandbox. The caller must pass these file descriptors to bubblewrap, in this order:
 * - the command's own file descriptors
 * - a pipe that carries the returned `options`
 * - a pipe for bubblewrap's info, and a pipe for its status
 * - a pipe for each of the returned `inputs`
 * - each path in the returned `mounted`, opened without following symbolic links
 * @param isBlocked whether the command starts only after a byte arrives on one further pipe
 * @throws if a path is missing, or a variable contains a null character
 */
export function buildSandboxLaunchPlan(
  command: ServiceCommand,
  sandbox: SandboxConfig,
  machine: MachineInfo,
  isBlocked: boolean
) {
  const { env } = command
  const reach = addCgroupMount(command)
  const { namespaces, container } = reach
  const [argsAt, infoAt, statusAt] = [command.stdio.length, command.stdio.length + 1, command.stdio.length + 2]
  const mounted: string[] = []
  const view = buildSandboxFileSystemView(sandbox, reach, machine)
  const inner = buildInnerCommand({ ...command, reach }, sandbox, machine, view, statusAt + 1)
  const overlaid: string[] = []
  const overlay = (folder: string): string => {
    invariant(namespaces !== undefined, 'a rehearsal reads live folders only in namespaces')
    return `${namespaces.pathOfStagingFolder()}/${overlaid.push(folder) - 1}`
  }
  const options = encodeBubblewrapArgs([
    ...toBubblewrapMountOptions(view, machine, path => statusAt + inner.inputs.length + mounted.push(path), overlay),
    ...toProcessOptions(command, sandbox, machine),
    ...inner.options,
    ...['--info-fd', `${infoAt}`, '--json-status-fd', `${statusAt}`],
    ...(isBlocked ? ['--block-fd', `${statusAt + inner.inputs.length + mounted.length + 1}`] : [])
  ])
  const enter = namespaces && [
    ...namespaces.toEnterPrefix(container?.network),
    ...toOverlayCommandPrefix(namespaces.pathOfStagingFolder(), overlaid)
  ]
  // Pass the environment through a pipe. On the command line, secrets in the environment would be visible to other processes. And if the
  // variables were set in bubblewrap's own environment, `LD_PRELOAD` would affect bubblewrap itself.
  const bubblewrap = [...toCgroupPrefix(command), ...(enter ?? []), ...sandbox.bubblewrap]
  const words = [...bubblewrap, '--args', `${argsAt}`, '--', ...wrapInTerminal(inner.words, command.terminal)]
  const path = overlaid.length > 0 && { PATH: systemPath() }
  const outer = { argv: words, cwd: '/', env: { ...path, [commandIdVariable]: env[commandIdVariable] } }
  return { outer, view, options, inputs: inner.inputs, mounted, argsAt, statusAt }
}

/**
 * Builds the command line that starts a command in a running container. The caller must write the returned `processText` to a file, and
 * pass that file to crun as the next file descriptor after the command's own.
 */
export function buildContainerExecLaunchPlan(command: ServiceCommand, machine: MachineInfo) {
  const { env, stdio, inside, reach: { namespaces, image, container } = {} } = command
  invariant(
    namespaces !== undefined && image !== undefined && container !== undefined,
    'only a container takes further commands'
  )
  // If the container is not running, there is no target process, and so `nsenter` fails.
  const enter = [
    ...namespaces.toEnterPrefix(container.network),
    'nsenter',
    `--target=${inside?.runtimePid?.() ?? 0}`,
    '--mount',
    '--pid'
  ]
  const exec = [...toCrunCommand(machine), 'exec', '--process', `/dev/fd/${stdio.length}`, containerName]
  // Feed stdin through a real pipe instead of the socket that Node would use. The command can open /dev/stdin and /dev/stdout only if they are pipes.
  const needsPipes = stdio[0] === 'pipe' && command.terminal === undefined
  const input = needsPipes ? ['/bin/sh', '-c', '{ cat <&9 2>&- & } 9<&0 | "$@"', 'sh'] : []
  const argv = [...input, ...toCgroupPrefix(command), ...enter, '--', ...wrapInTerminal(exec, command.terminal)]
  const outer = { argv, cwd: '/', env: { PATH: systemPath(), [commandIdVariable]: env[commandIdVariable] } }
  return { outer, processText: JSON.stringify(toOciProcess(command, image, container)), needsPipes, namespaces }
}

/** Returns a command prefix that moves the command into its cgroup before it forks. */
function toCgroupPrefix({ cgroup }: ServiceCommand): string[] {
  return cgroup === undefined ? [] : ['/bin/sh', '-c', 'echo 0 > "$0" && exec "$@"', `${cgroup.folder}/cgroup.procs`]
}

/** Mounts the cgroup files into a container, because runtimes such as Java and Node choose their heap size from the limits in those files. */
function addCgroupMount({ cgroup, reach = {} }: ServiceCommand): SandboxAccess {
  const { read = [], image, container } = reach
  // Do not mount the cgroup files if the container has the capability SYS_ADMIN. The container could then make the mount writable, and
  // modify the peer's cgroup.
  if (!cgroup || !image || !container?.limits || container.capabilities?.includes('SYS_ADMIN')) return reach
  const path = '/instar/cgroup'
  const mounts = [...image.mounts, { from: path, to: '/sys/fs/cgroup' }]
  return { ...reach, read: [...read, { from: cgroup.mount, to: path }], image: { ...image, mounts } }
}

/**
 * Returns the command line to run inside the sandbox, extra options for bubblewrap, and the contents of the input pipes. The pipes have
 * consecutive file descriptors, and `at` is the number of the first.
 */
function buildInnerCommand(
  command: ServiceCommand,
  sandbox: SandboxConfig,
  machine: MachineInfo,
  view: SandboxFileSystemView,
  at: number
) {
  const { argv, cwd = '/', env, reach: { namespaces, image, container } = {} } = command
  if (namespaces === undefined || image === undefined) return { words: argv, options: [], inputs: [] }
  const shown = [...view.read, ...view.write].map(mountTargetOf)
  const paths = sandbox.granted.filter(path => shown.includes(path)).map(path => ({ from: path, to: path }))
  if (container !== undefined) {
    // Repeat the read-only flag in the container's own mounts. Otherwise crun, unlike bubblewrap, could remount a read-only path of the
    // sandbox as writable.
    const writable = [...view.write, ...listOverlayMounts(command.reach)].map(mountTargetOf)
    const limit = (each: ImageRoot['mounts'][number]) =>
      writable.includes(each.from) ? each : { ...each, isReadOnly: true }
    const { image: root, prefix } = prepareSubpathMounts({ ...image, mounts: [...paths, ...image.mounts].map(limit) })
    const texts = buildOciRuntimeFiles(command, root, container, container.network !== 'machine')
    return {
      words: [...prefix, ...toCrunCommand(machine), 'run', '--bundle', crunRuntimeFolder, containerName],
      options: [
        ...texts.flatMap(([name], i) => ['--perms', '644', '--file', `${at + i}`, `${crunRuntimeFolder}/${name}`]),
        ...Object.values(container.devices ?? {}).flatMap(path => ['--dev-bind', path, path])
      ],
      inputs: texts.map(([, content]) => Buffer.from(content))
    }
  }
  const files = networkConfigFiles.map(name => ({ from: `/instar/${name}`, to: `/etc/${name}` }))
  // The image's mounts come last. So if the authors mount a file at the same path as the peer does, the authors' file wins.
  const mounts = [...files, ...paths, ...image.mounts]
  const options = toSingleUserImageOptions(
    { ...image, mounts },
    namespaces.toOutsidePath(namespaces.pathOfRoot(image.name)),
    cwd
  )
  return {
    words: [resolveBubblewrapPath(sandbox, machine), '--args', `${at}`, '--seccomp', `${at + 1}`, '--', ...argv],
    options: [],
    inputs: [encodeBubblewrapArgs([...options, ...toEnvironmentOptions(env)]), buildSingleUserSeccompFilter()]
  }
}

/** The container name for crun. Each container runs in its own sandbox, so all can have the same name. */
const containerName = 'service'

/** Returns the base command line of crun. Its cgroup manager is disabled, because the launcher already limits the whole sandbox. */
function toCrunCommand(machine: MachineInfo): string[] {
  return [machine.findCrun(), '--root', `${crunRuntimeFolder}/state`, '--cgroup-manager=disabled']
}

function encodeBubblewrapArgs(options: readonly string[]): Buffer {
  if (options.some(each => each.includes('\0'))) throw new Error('its environment contains a null character')
  return Buffer.from(`${options.join('\0')}\0`)
}

function resolveBubblewrapPath({ bubblewrap }: SandboxConfig, machine: MachineInfo): string {
  return machine.realPath(bubblewrap.at(-1) ?? '')
}

/** Decides which paths one command can read and write. */
export function buildSandboxFileSystemView(
  sandbox: SandboxConfig,
  reach: SandboxAccess,
  machine: MachineInfo
): SandboxFileSystemView {
  const { write = [], temporary = [], hide = [], isRehearsal, rehearsalHome } = reach
  const read = [
    ...(reach.read ?? []),
    ...(reach.image === undefined
      ? []
      : [reach.container ? machine.findCrun() : resolveBubblewrapPath(sandbox, machine)])
  ]
  const { home, hostile } = sandbox
  const present = (list: readonly string[]): string[] => list.filter(machine.exists)
  const view = {
    read: [...present([...sandbox.system, ...sandbox.read]), ...read],
    // Use the `{ from, to }` form of a mount, which never follows symbolic links. An earlier process of the service could have replaced any
    // of these paths with a link (a symlink attack).
    write: write.map(each => (typeof each === 'string' ? { from: each, to: each } : each)),
    // Hide /sys/fs/cgroup from crun. Crun refuses to run on a machine that has both cgroups v1 and v2, even if crun uses no cgroups.
    temporary: ['/tmp', '/var/tmp', ...temporary, ...(reach.container ? [crunRuntimeFolder, '/sys/fs/cgroup'] : [])],
    hide: [...sandbox.hide, ...hide],
    shared: [...listNamespaceMounts(reach, machine), ...listOverlayMounts(reach)],
    hostile
  }
  if (isRehearsal === true) {
    // Do not hide the sockets in the rehearsal's own folders, because the peer connects to the rehearsal through them.
    const sockets = machine.socketPaths().filter(path => !write.some(each => isInsideFolder(mountTargetOf(each), path)))
    // A path that the operator has granted can be isolated from a rehearsal only inside shared namespaces. Most host processes have no such
    // namespaces, and Node's permission model blocks the granted paths for them anyway. So without namespaces, mount only the granted paths
    // that contain Node's own libraries.
    const hasNode = (path: string) => machine.libraryPaths().some(each => isInsideFolder(machine.realPath(path), each))
    const grants = present(sandbox.granted).filter(path => reach.namespaces !== undefined || hasNode(path))
    return {
      ...view,
      read: [...present(sandbox.system), ...grants, ...read],
      ...(rehearsalHome === undefined
        ? { temporary: [...view.temporary, home] }
        : { write: [{ from: rehearsalHome, to: home }, ...view.write] }),
      live: [...(reach.live ?? []), ...(reach.namespaces === undefined ? [] : grants)],
      sockets
    }
  }
  return {
    ...view,
    read: [...machine.resolverPaths(), ...view.read],
    write: [...present([...sandbox.write, home]), ...view.write]
  }
}

/**
 * Whether shared namespaces must still be created for a command. A rehearsal needs them if it reads paths that the live service uses,
 * because the namespaces isolate those paths.
 */
export function needsRehearsalNamespaces(
  { granted }: SandboxConfig,
  { isRehearsal, namespaces, read = [], live = [] }: SandboxAccess = {}
): boolean {
  const hasLivePaths = granted.length > 0 || read.some(each => live.includes(mountSourceOf(each)))
  return isRehearsal === true && namespaces === undefined && hasLivePaths
}

/**
 * If the peer runs as root, its program keeps these Linux capabilities. They let the program use other users' files and switch to those
 * users. None of the capabilities allows changing a mount.
 */
const capabilitiesOfRoot = ['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'NET_BIND_SERVICE']

function toProcessOptions(
  { cwd = '/', env, reach = {} }: ServiceCommand,
  { home }: SandboxConfig,
  machine: MachineInfo
): string[] {
  const { namespaces, image } = reach
  const hasNetwork = reach.isRehearsal !== true || namespaces !== undefined
  const common = ['--unshare-pid', '--unshare-ipc', ...(hasNetwork ? [] : ['--unshare-net']), '--cap-drop', 'ALL']
  const asUser = (uid = 0, gid = 0): string[] => ['--unshare-user', '--uid', `${uid}`, '--gid', `${gid}`]
  // Grant all capabilities to crun. They apply only inside the containers' user namespace, and crun drops most of them before it starts the command.
  if (reach.container !== undefined) return ['--unshare-pid', '--cap-add', 'ALL', '--chdir', '/']
  // An image runs in a second, nested bubblewrap. Run that bubblewrap as user 1, because as user 0 it would need a capability.
  if (image !== undefined) return [...common, ...asUser(1, 1), '--chdir', '/']
  const options = [...common, '--chdir', cwd, ...toEnvironmentOptions({ ...env, HOME: home, TMPDIR: undefined })]
  if (reach.isUnprivileged === true) return [...options, ...asUser(65_534, 65_534)]
  if (reach.readsAllOwners === true && namespaces !== undefined) return [...options, '--cap-add', 'CAP_DAC_OVERRIDE']
  if (machine.uid() === 0) return [...options, ...capabilitiesOfRoot.flatMap(name => ['--cap-add', `CAP_${name}`])]
  return namespaces === undefined ? options : [...options, ...asUser(machine.uid(), machine.gid())]
}

function toEnvironmentOptions(env: ServiceCommand['env']): string[] {
  return Object.entries(env).flatMap(([name, value]) => (value === undefined ? [] : ['--setenv', name, value]))
}

function listOverlayMounts({ namespaces, overlays = [] }: SandboxAccess = {}): SandboxFileSystemView['shared'] {
  return overlays.map(({ name, path, isReadOnly }) => {
    invariant(namespaces !== undefined, 'an overlay lies in namespaces')
    return { from: namespaces.pathOfRoot(name), to: path, option: isReadOnly ? '--ro-bind' : '--bind' }
  })
}

/**
 * Lists the mounts whose sources exist in the Linux namespaces that a program's commands share. These sources are the image's root file
 * system and the network configuration files, such as /etc/hosts.
 */
function listNamespaceMounts(
  { namespaces, image }: SandboxAccess,
  machine: MachineInfo
): SandboxFileSystemView['shared'] {
  if (namespaces === undefined) return []
  if (image !== undefined)
    return [
      { from: namespaces.pathOfRoot(image.name), to: imageRootMountPoint, option: '--bind' },
      ...networkConfigFiles.map(
        name => ({ from: namespaces.pathOfFile(name), to: `/instar/${name}`, option: '--ro-bind' }) as const
      )
    ]
  if (!machine.exists('/etc/hosts')) return []
  return [{ from: namespaces.pathOfFile('hosts'), to: machine.realPath('/etc/hosts'), option: '--ro-bind' }]
}
