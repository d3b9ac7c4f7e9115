// Writes the systemd unit of a peer.

import { unitHead } from '../options/installed-peer.js'

interface UnitInit {
  /** The words that run `instar`. */
  readonly instar: readonly string[]
  readonly user: string
  readonly data: string
  /** The options of `instar peer start` that the peer does not remember. */
  readonly words: readonly string[]
  /** The data directory, and the folders that the operator has named. */
  readonly writable: readonly string[]
  /** The paths that the operator has granted to the service. */
  readonly granted: Readonly<Record<'read' | 'write', readonly string[]>>
}

/**
 * These restrictions leave the sandbox working. Bubblewrap could not mount /proc with ProtectKernelTunables, ProtectKernelLogs,
 * ProtectHostname or ProcSubset. RestrictSUIDSGID and UMask would change the modes of the service's files.
 */
const restrictions = [
  'NoNewPrivileges=yes',
  '# Lets the peer use ports below 1024. The sandbox has no capability.',
  'CapabilityBoundingSet=CAP_NET_BIND_SERVICE',
  'AmbientCapabilities=CAP_NET_BIND_SERVICE',
  'DevicePolicy=closed',
  'DeviceAllow=/dev/net/tun rw',
  'LockPersonality=yes',
  'PrivateMounts=yes',
  'ProtectClock=yes',
  'ProtectKernelModules=yes',
  'RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK',
  'RestrictNamespaces=~cgroup',
  'RestrictRealtime=yes',
  'SystemCallFilter=~@clock @cpu-emulation @module @obsolete @raw-io @reboot @swap',
  'SystemCallErrorNumber=EPERM',
  'ProtectSystem=strict'
]

export function unitLines({ instar, user, data, words, writable, granted: { read, write } }: UnitInit): string[] {
  const command = (...rest: readonly string[]): string =>
    [...instar, 'peer', ...rest, '--data', data].map(word => quoted(word).replaceAll('$', '$$$$')).join(' ')
  const uses = (folder: RegExp): boolean =>
    [...instar, ...writable, ...read, ...write, ...words].some(path => folder.test(path))
  return [
    unitHead,
    '[Unit]',
    'Description=Instar peer',
    'Wants=network-online.target',
    '# A database on this machine starts before the service, and stops after it.',
    'After=network-online.target postgresql.service mariadb.service mysql.service',
    `RequiresMountsFor=${writable.map(quoted).join(' ')}`,
    '',
    '[Service]',
    `User=${user}`,
    'SyslogIdentifier=instar',
    '# The start ends when the peer answers. After an update of Instar, the peer is a child of the first process.',
    'Type=notify',
    'NotifyAccess=all',
    '# The peer checks its whole state at each start.',
    'TimeoutStartSec=infinity',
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
    ...restrictions,
    uses(/^(\/var)?\/tmp\//) ? 'ReadWritePaths=/tmp' : 'PrivateTmp=yes',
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
