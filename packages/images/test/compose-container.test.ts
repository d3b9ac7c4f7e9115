import { defaultLinuxCapabilities, type ContainerDeclaration } from '@instar/formats'
import { expect, it } from 'vitest'
import { listDifferencesFromDocker, toContainerSettings } from '../src/compose-container.js'
import type { ResolvedComposeService } from '../src/compose-file.js'
import { createService } from './services.js'

it.each<[Partial<ResolvedComposeService>, ContainerDeclaration]>([
  [{ restart: 'on-failure', expose: ['53/udp'], volumes: [{ type: 'volume', target: '/a' }] }, {}],
  [{ restart: 'always' }, { restarts: true }],
  [{ restart: 'unless-stopped' }, { restarts: true }],
  [{ expose: ['53/udp', '80'] }, { exposes: true }],
  [
    { hostname: 'db', secrets: { '/key': 'KEY' } },
    { hostname: 'db', secrets: { '/key': 'KEY' } }
  ],
  [{ extra_hosts: ['a=192.0.2.1', 'b=[::1]'] }, { hosts: { a: '192.0.2.1', b: '::1' } }],
  [{ network_mode: 'host' }, { hostNetwork: true }],
  [{ network_mode: 'service:vpn' }, { networkOf: 'vpn' }],
  [{ cap_add: ['cap_net_raw', 'CHOWN'] }, { capabilities: ['NET_RAW'] }],
  [{ devices: [{ source: '/dev/dri/', target: '/dev/gpu' }] }, { devices: { '/dev/gpu': '/dev/dri' } }],
  [
    { cap_drop: ['cap_kill', 'NET_RAW'], read_only: true },
    { droppedCapabilities: ['KILL'], readOnly: true }
  ],
  [{ cap_drop: ['all'], cap_add: defaultLinuxCapabilities.slice(1) }, { droppedCapabilities: ['AUDIT_WRITE'] }],
  [{ mem_limit: 0, pids_limit: -1, cpus: 0, read_only: false }, {}],
  [{ shm_size: '1000' }, { tmpfs: { '/dev/shm': ['size=1000'] } }],
  [{ tmpfs: ['/a', '/b:ro,size=1m'] }, { tmpfs: { '/a': [], '/b': ['ro', 'size=1m'] } }],
  [{ volumes: [{ type: 'tmpfs', target: '/a', tmpfs: { mode: 0o700 } }] }, { tmpfs: { '/a': ['mode=700'] } }]
])('the fields %j become the container %j', (fields, expected) => {
  expect(toContainerSettings(createService(fields))).toEqual(expected)
})

it.each(Object.entries({ 500: 500, '2k': 2048, '64M': 67_108_864, '1.5gb': 1_610_612_736 }))(
  'a tmpfs of %s takes at most %i bytes of memory',
  (size, bytes) => {
    const volumes = [{ type: 'tmpfs', target: '/a', tmpfs: { size } }]
    expect(toContainerSettings(createService({ volumes })).tmpfs).toEqual({ '/a': [`size=${bytes}`] })
  }
)

it.each(['none', 'container:host', 'bridge2'])('refuses the network mode %s', mode => {
  expect(() => toContainerSettings(createService({ network_mode: mode }))).toThrow(`services.web.network_mode ${mode}`)
})

it('refuses limits that Docker finds too low', () => {
  expect(() => toContainerSettings(createService({ mem_limit: 512 }))).toThrow('only 512 bytes; write at least 6m')
  expect(() => toContainerSettings(createService({ cpus: 0.001 }))).toThrow('only 0.001 cpus; write at least 0.01')
})

it('refuses a request for all capabilities', () => {
  expect(() => toContainerSettings(createService({ cap_add: ['all'] }))).toThrow('services.web.cap_add ALL')
})

it("notes the limits of the machine's network and of capabilities", () => {
  expect(listDifferencesFromDocker('web', {})).toEqual([])
  expect(listDifferencesFromDocker('web', { hostNetwork: true })).toEqual([
    expect.stringContaining('web has no endpoints')
  ])
  expect(listDifferencesFromDocker('web', { capabilities: ['NET_RAW'] })).toEqual([
    expect.stringContaining('capabilities of web')
  ])
})
