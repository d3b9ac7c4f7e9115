import type { PeerState, RoutingTable } from '@instar/core'
import { findCalledContractId, findClassLineage, type Phase, type Program } from '@instar/formats'
import { createTransportPair, Tunnel, TunnelSocket } from '@instar/rpc'
import { expect, onTestFinished, test } from 'vitest'
import {
  asPatch,
  classUpgrade,
  createLogOfUpgrades,
  gatewayUpgrade,
  createVersionLog as versionsOf
} from '../../../formats/test/descriptors.js'
import type { MemberConnection } from '../../src/member-connection.js'
import { IncomingMemberConnections } from '../../src/members/incoming.js'
import { encodeConnectionLabel } from '../../src/members/connection-label.js'
import { Simulation } from '../../../core/test/simulation.js'

const program: Program = {
  files: { any: '0'.repeat(64) },
  run: ['x', '{members.raft}'],
  config: [],
  endpoints: { port: { kind: 'http', openTo: ['Gateway'] }, raft: { kind: 'tcp' }, admin: { kind: 'http' } }
}
const log = createLogOfUpgrades([classUpgrade(1, { program }), gatewayUpgrade(1, 1)], [classUpgrade(2, { program })])

const blank = new Simulation({ peers: 1, seed: 1 }).peers[0]!.state as unknown as PeerState

/** A peer that runs version 1, and has not loaded version 2. A member's id is the name of its class. */
function createReceiver(over: Partial<PeerState> = {}, second = 'notYet') {
  const revoked = new Set<string>()
  const versions = new Map<number, { phase: Phase }>()
  const entries = [
    { version: 1, state: 'served' },
    { version: 2, state: second }
  ]
  const accepted: MemberConnection[] = []
  const incoming = new IncomingMemberConnections({
    self: 'self',
    state: () => ({
      ...blank,
      log,
      lineage: findClassLineage(log, 'Counter1'),
      running: 1,
      versions: versions as never,
      ...over
    }),
    routes: () => ({ entries }) as unknown as RoutingTable,
    classOf: peer => (revoked.has(peer) ? undefined : peer),
    protocolOf: async () => ({
      serve: () => ({ acceptMember: each => accepted.push(each), stop: async () => undefined }),
      refuse: () => undefined
    })
  })
  onTestFinished(() => incoming.stop())
  function connect(peer: string, endpoint: string, version = 1) {
    const [transport, other] = createTransportPair()
    incoming.add(peer, other)
    const className = `Counter${version}`
    const label = encodeConnectionLabel({
      endpoint,
      className,
      contractId: findCalledContractId(log, { className, version })!
    })
    return new Promise<TunnelSocket | string>(resolve =>
      new Tunnel({ transport }).open(label, answer => resolve(answer instanceof TunnelSocket ? answer : answer.code))
    )
  }
  return { revoked, versions, accepted, connect }
}

test.for([
  ['Gateway', ['port']],
  ['Counter1', ['raft']],
  ['Counter2', ['raft']],
  ['Unknown', []]
] as const)('a member of the class %s reaches only the endpoints %j', async ([peer, open]) => {
  const { connect } = createReceiver()
  const names = ['port', 'raft', 'admin', 'missing']
  const answers = await Promise.all(names.map(name => connect(peer, name)))
  expect(names.filter((_, i) => answers[i] !== 'NotAdmitted')).toEqual(open)
})

/** Version 2 is a patch for one channel, which opens the endpoint `admin`. */
function opening(channel: string) {
  const patch = classUpgrade(2, { ...asPatch, program: { ...program, run: ['x', '{members.admin}'] } })
  return versionsOf(2, version =>
    version === 1 ? { classes: [classUpgrade(1, { program })] } : { classes: [patch], channels: { [channel]: 1 } }
  )
}

test.for<[string, boolean, Partial<PeerState>]>([
  ['is on its way', true, {}],
  ['is of another channel', false, { log: opening('beta') }],
  ['is held', false, { holds: new Map([[2, { chainId: undefined, isUpdate: false }]]) }],
  ['is not approved', false, { policy: { ask: true } }],
  ['is halted', false, { halted: new Map([[2, { unload: false, reason: 'bad' }]]) }],
  ['has failed', false, { versions: new Map([[2, { phase: 'failed' } as never]]) }],
  ['is skipped', false, { versions: new Map([[2, { phase: 'superseded', skippedFor: 3 } as never]]) }]
])('a served release that %s opens an endpoint: %s', async ([, isOpen, over]) => {
  const { connect } = createReceiver({ log: opening('stable'), ...over }, 'served')
  expect((await connect('Counter1', 'admin')) instanceof TunnelSocket).toBe(isOpen)
})

test('a revoked member loses its open connections, and gets no new ones', async () => {
  const { revoked, connect } = createReceiver()
  const socket = (await connect('Gateway', 'port')) as TunnelSocket
  revoked.add('Gateway')
  expect(await connect('Gateway', 'port')).toBe('NotYet')
  await expect.poll(() => socket.destroyed).toBe(true)
})

test('a call waits for a contract that is being loaded, but not for one that has failed here', async () => {
  const { versions, accepted, connect } = createReceiver()
  await connect('Gateway', 'port', 2)
  expect(accepted[0]!.version).toThrow(expect.objectContaining({ code: 'Upgrading' }))
  versions.set(2, { phase: 'rolledBack' })
  expect(accepted[0]!.version()).toBe(2)
})
