// Writes the systemd unit of a peer.

import { readdirSync } from 'node:fs'
import { formatIdMap, preparedUserNamespacePath, type IdMap } from '@instar/sandbox'
import { isFolder } from '../files.js'
import { systemdUnitHeader } from '../options/installed-peer.js'

interface UnitInit {
  /** The command line that runs `instar`, as an array of arguments. */
  readonly instar: readonly string[]
  readonly user: string
  readonly data: string
  /** The arguments of `instar peer start` that the peer does not persist, and that the systemd unit must therefore pass at each start. */
  readonly words: readonly string[]
  /** The folders to which the peer may write: the data directory, and the folders that the operator has named. */
  readonly writable: readonly string[]
  /** The paths that the operator has granted to the service. */
  readonly granted: Readonly<Record<'read' | 'write' | 'devices', readonly string[]>>
  /** The user id map and the group id map for the containers of the peer's user. */
  readonly ids?: readonly [IdMap, IdMap] | undefined
}

/**
 * The hardening directives of systemd that are compatible with the sandbox. Others are left out on purpose. Bubblewrap could not mount
 * /proc with ProtectKernelTunables, ProtectKernelLogs, ProtectHostname or ProcSubset. RestrictSUIDSGID and UMask would change the modes of
 * the service's files. RestrictNamespaces, whatever its value, blocks the `setns` call that crun needs to start a health check or `instar
 * exec` in a container.
 */
const hardeningDirectives = [
  'NoNewPrivileges=yes',
  '# Lets the peer use ports below 1024. The sandbox has no capability.',
  'CapabilityBoundingSet=CAP_NET_BIND_SERVICE',
  'AmbientCapabilities=CAP_NET_BIND_SERVICE',
  'DevicePolicy=closed',
  'DeviceAllow=/dev/net/tun rw',
  'DeviceAllow=char-pts rw',
  'LockPersonality=yes',
  'PrivateMounts=yes',
  'ProtectClock=yes',
  'ProtectKernelModules=yes',
  'RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK',
  'RestrictRealtime=yes',
  'SystemCallFilter=~@clock @cpu-emulation @module @obsolete @raw-io @reboot @swap',
  'SystemCallErrorNumber=EPERM',
  'ProtectSystem=strict'
]

export function renderSystemdUnit({ instar, user, data, words, writable, granted, ids }: UnitInit): string[] {
  const { read, write } = granted
  const devices = granted.devices.flatMap(path =>
    isFolder(path) ? readdirSync(path).map(name => `${path}/${name}`) : path
  )
  const command = (...rest: readonly string[]): string =>
    [...instar, 'peer', ...rest, '--data', data].map(word => quoteForSystemd(word).replaceAll('$', '$$$$')).join(' ')
  const uses = (folder: RegExp): boolean =>
    [...instar, ...writable, ...read, ...write, ...words].some(path => folder.test(path))
  return [
    systemdUnitHeader,
    '[Unit]',
    'Description=Instar peer',
    'Wants=network-online.target',
    '# A database on this machine starts before the service, and stops after it.',
    'After=network-online.target postgresql.service mariadb.service mysql.service',
    `RequiresMountsFor=${writable.map(quoteForSystemd).join(' ')}`,
    '',
    '[Service]',
    `User=${user}`,
    'SyslogIdentifier=instar',
    '# The start ends when the peer answers. After an update of Instar, the peer is a child of the first process.',
    'Type=notify',
    'NotifyAccess=all',
    '# The peer checks its whole state at each start.',
    'TimeoutStartSec=infinity',
    ...(ids === undefined ? [] : renderUserNamespaceSetup(ids)),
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
    ...hardeningDirectives,
    ...devices.map(path => `DeviceAllow=${quoteForSystemd(path)} rw`),
    uses(/^(\/var)?\/tmp\//) ? 'ReadWritePaths=/tmp' : 'PrivateTmp=yes',
    `ProtectHome=${uses(/(^|=)\/(home|root|run\/user)\b/) ? 'read-only' : 'yes'}`,
    `ReadWritePaths=${writable.map(quoteForSystemd).join(' ')}`,
    // The leading dash makes systemd ignore a granted path that does not exist.
    ...write.map(path => `ReadWritePaths=${quoteForSystemd(`-${path}`)}`),
    '',
    '[Install]',
    'WantedBy=multi-user.target'
  ]
}

/**
 * Returns the `ExecStartPre` lines that create the user namespace for containers. These commands run as root, so they use only system
 * tools, which the peer's user cannot change. systemd gives each command of a unit its own mount namespace. So the script bind-mounts the
 * user namespace in the mount namespace of process 1, where the mount outlives the command.
 */
function renderUserNamespaceSetup([users, groups]: readonly [IdMap, IdMap]): string[] {
  const create = `setpriv --reuid=${users.own} --regid=${groups.own} --clear-groups unshare --user sleep 30 & p=$!`
  const wait = 'while [ /proc/$p/ns/user -ef /proc/self/ns/user ]; do sleep 0.01; done'
  const write = (map: IdMap, kind: string): string =>
    `env printf '${formatIdMap(map).join('\\n')}' > /proc/$p/${kind}_map`
  const keep = `${write(users, 'uid')} && ${write(groups, 'gid')} && mount -N 1 --bind /proc/$p/ns/user $0; kill $p; wait`
  const script = quoteForSystemd(`touch $0; umount -qN 1 $0; ${create}; ${wait}; ${keep}`).replaceAll('$', '$$$$')
  return [
    '# Root prepares the user namespace of containers, because NoNewPrivileges stops newuidmap.',
    `ExecStartPre=-+/bin/sh -c ${script} ${preparedUserNamespacePath}`
  ]
}

/** Quotes one argument for a unit file, because systemd splits at spaces and expands `%`. */
function quoteForSystemd(word: string): string {
  return /^[\w/.:=@+-]+$/.test(word) ? word : JSON.stringify(word).replaceAll('%', '%%')
}
