import { expect, it } from 'vitest'
import { toPastaOptions } from '../src/pasta-arguments.js'
import { groupArgumentsByOption } from './fake-machine.js'
import { needs } from '../../../test/fixtures/needs.js'

it("has fixed addresses, and opens neither a port nor the machine's loopback by default", () => {
  expect(groupArgumentsByOption(toPastaOptions(42, [], false))).toEqual([
    ...['--foreground', '--quiet', '--config-net', '--ipv4-only', '--interface lo', '--ns-ifname eth0'],
    ...['--mac-addr 02:00:00:00:00:01', '--address 10.0.2.100', '--netmask 24', '--gateway 10.0.2.2', '--no-dhcp'],
    ...['--no-map-gw', '--tcp-ns none', '--udp-ns none', '--tcp-ports none', '--udp-ports none 42']
  ])
})

it('forwards each port only for its protocol and its address', () => {
  const ports = [
    { protocol: 'tcp', host: '127.0.0.1', port: 8080, inner: 80 },
    { protocol: 'udp', host: '0.0.0.0', port: 5353, inner: 53 },
    { protocol: 'tcp', host: '192.0.2.1', port: 2222, inner: 22 }
  ] as const
  const forwards = groupArgumentsByOption(toPastaOptions(42, ports, true)).filter(line => line.includes('-ports'))
  expect(forwards).toEqual([
    '--tcp-ports 127.0.0.1/8080:80',
    '--tcp-ports 192.0.2.1/2222:22',
    '--udp-ports 0.0.0.0/5353:53'
  ])
})

it('stays root, and then takes the network from its input', needs('Linux'), () => {
  expect(groupArgumentsByOption(toPastaOptions(42, [], true)).slice(-3)).toEqual([
    '--runas 0',
    '--no-netns-quit',
    '--netns /proc/self/fd/0'
  ])
})
