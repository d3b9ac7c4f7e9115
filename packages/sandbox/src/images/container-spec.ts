// Describes a container to crun, in the format of the OCI runtime specification. Crun runs inside the ordinary sandbox, which is already in
// the right user namespace and network namespace.

import { hostname as machineName } from 'node:os'
import { defaultLinuxCapabilities, type ContainerDeclaration } from '@instar/formats'
import { imageRootMountPoint, type ImageRoot } from './image-root.js'

/** The settings with which this peer runs a container. The operator has granted the listed capabilities and devices. */
export interface ContainerSettings extends Pick<
  ContainerDeclaration,
  'hostname' | 'groups' | 'tmpfs' | 'capabilities' | 'droppedCapabilities' | 'devices' | 'readOnly' | 'limits'
> {
  /** Extra files to mount into the container, as a map from path to content. They are stored only in memory. */
  readonly files: Readonly<Record<string, string>>
}

interface ContainerCommand {
  readonly argv: readonly string[]
  readonly cwd?: string
  readonly terminal?: { readonly columns: number; readonly rows: number } | undefined
  readonly env: Readonly<Record<string, string | undefined>>
}

/** The folder in the outer sandbox that holds the container's OCI configuration, its extra files and the state of crun. */
export const crunRuntimeFolder = '/instar/runtime'

const restrictedMountOptions = ['nosuid', 'noexec', 'nodev']
const systemMounts = [
  toOciMount('proc', '/proc', restrictedMountOptions),
  toOciMount('tmpfs', '/dev', ['nosuid', 'mode=755', 'size=64m']),
  toOciMount('devpts', '/dev/pts', ['nosuid', 'noexec', 'newinstance', 'ptmxmode=0666', 'mode=0620', 'gid=5']),
  toOciMount('mqueue', '/dev/mqueue', restrictedMountOptions),
  toOciMount('sysfs', '/sys', [...restrictedMountOptions, 'ro'])
]

/**
 * Debian 12's pasta does not respond to TCP keep-alive probes, so Linux would close an idle connection. This seccomp rule makes
 * `setsockopt` with TCP_KEEPIDLE succeed and do nothing. The first probe then comes only after two hours.
 */
const keepAliveSeccompRule = {
  names: ['setsockopt'],
  action: 'SCMP_ACT_ERRNO',
  errnoRet: 0,
  args: [6, 4].map((value, i) => ({ index: i + 1, value, op: 'SCMP_CMP_EQ' }))
}

/** Returns the name and content of each file for {@link crunRuntimeFolder}. @param hasPasta whether outbound traffic goes through pasta */
export function buildOciRuntimeFiles(
  command: ContainerCommand,
  image: ImageRoot,
  container: ContainerSettings,
  hasPasta: boolean
): Array<readonly [name: string, text: string]> {
  const { hostname, tmpfs, devices, files, readOnly } = container
  const bind = (source: string, to: string, isReadOnly = false) => ({
    ...toOciMount('bind', to, ['rbind', isReadOnly ? 'ro' : 'rw']),
    source
  })
  const own = [
    ...Object.entries({ '/dev/shm': ['size=64m'], ...tmpfs }).map(([to, more]) =>
      toOciMount('tmpfs', to, [...restrictedMountOptions, 'mode=1777', ...more])
    ),
    ...Object.keys(files).map((to, i) => bind(`${crunRuntimeFolder}/${i}`, to, readOnly)),
    ...Object.entries(devices ?? {}).map(([to, from]) => bind(from, to)),
    ...image.mounts.map(({ from, to, isReadOnly }) => bind(from, to, isReadOnly))
  ]
  const spec = {
    ociVersion: '1.0.2',
    root: { path: imageRootMountPoint, readonly: readOnly },
    hostname,
    process: toOciProcess(command, image, container),
    // Sort by path length, so that a parent folder is mounted before its subfolders.
    mounts: [...systemMounts, ...own.sort((a, b) => a.destination.length - b.destination.length)],
    // Keep the supplementary groups of the peer's user, because access to a device depends on a group such as `render`.
    annotations: devices && { 'run.oci.keep_original_groups': '1' },
    linux: {
      namespaces: ['pid', 'mount', 'ipc', 'uts'].map(type => ({ type })),
      maskedPaths: ['acpi', 'kcore', 'keys', 'scsi', 'timer_list'].map(name => `/proc/${name}`).concat('/sys/firmware'),
      readonlyPaths: ['asound', 'bus', 'fs', 'irq', 'sys', 'sysrq-trigger'].map(name => `/proc/${name}`),
      ...(hasPasta && { seccomp: { defaultAction: 'SCMP_ACT_ALLOW', syscalls: [keepAliveSeccompRule] } })
    }
  }
  return [['config.json', JSON.stringify(spec)], ...Object.values(files).map((text, i) => [`${i}`, text] as const)]
}

/** Returns the OCI description of a container's main process, or of a process that is added later with `crun exec`. */
export function toOciProcess(
  { argv, cwd = '/', env, terminal }: ContainerCommand,
  { uid, gid }: ImageRoot,
  { hostname, groups, capabilities = [], droppedCapabilities = [], devices }: ContainerSettings
): object {
  const kept = defaultLinuxCapabilities.filter(name => !droppedCapabilities.includes(name))
  const bounding = [...kept, ...capabilities].map(name => `CAP_${name}`)
  return {
    args: argv,
    cwd,
    terminal: terminal !== undefined,
    noNewPrivileges: true,
    consoleSize: terminal && { width: terminal.columns, height: terminal.rows },
    env: Object.entries({ HOSTNAME: hostname ?? machineName(), ...env } as typeof env).flatMap(([name, value]) =>
      value === undefined ? [] : `${name}=${value}`
    ),
    user: { uid, gid, umask: 0o022, ...(devices === undefined && { additionalGids: groups }) },
    capabilities: uid === 0 ? { bounding, permitted: bounding, effective: bounding } : { bounding }
  }
}

function toOciMount(type: string, destination: string, options: readonly string[]) {
  return { type, source: type, destination, options }
}
