// By default, pasta copies the machine's addresses and routes, and fails if there are none. The peer gives it fixed ones instead. So pasta
// also starts on an offline machine, and its sockets use whichever route exists later.

/** A port of the machine that pasta forwards to a port in the private network. The program sees the real address of each caller. */
export interface ForwardedPort {
  readonly protocol: 'tcp' | 'udp'
  /** An IPv4 address of the machine. */
  readonly host: string
  readonly port: number
  readonly inner: number
}

/** The address of a program in its private network. */
export const privateNetworkAddress = '10.0.2.100'

const addressOptions = [
  ...['--config-net', '--ipv4-only', '--interface', 'lo', '--ns-ifname', 'eth0', '--mac-addr', '02:00:00:00:00:01'],
  ...['--address', privateNetworkAddress, '--netmask', '24', '--gateway', '10.0.2.2', '--no-dhcp']
]
/** Without these options, pasta would open the machine's loopback to the program. */
const loopbackIsolationOptions = ['--no-map-gw', '--tcp-ns', 'none', '--udp-ns', 'none']

/** Returns the options of pasta for the network namespace of a process. Only `ports` are forwarded into it. */
export function toPastaOptions(pid: number, ports: readonly ForwardedPort[], isRoot: boolean): string[] {
  const forwards = (['tcp', 'udp'] as const).flatMap(protocol => {
    const own = ports.filter(each => each.protocol === protocol)
    const specs = own.map(({ host, port, inner }) => `${host}/${port}:${inner}`)
    return (own.length === 0 ? ['none'] : specs).flatMap(spec => [`--${protocol}-ports`, spec])
  })
  // If started as root, pasta would switch to user 65534, which cannot enter the network namespace. So `--runas 0` keeps it root. Even
  // then, pasta is not allowed to inspect the process that holds the namespace, so pasta receives the namespace as its standard input.
  const target = isRoot ? ['--runas', '0', '--no-netns-quit', '--netns', '/proc/self/fd/0'] : [`${pid}`]
  return ['--foreground', '--quiet', ...addressOptions, ...loopbackIsolationOptions, ...forwards, ...target]
}
