// These tests attack running peers. The peers must continue to work, count what they refuse, and name the peers that they have banned. The
// unit tests of packages/node cover each attack in detail.

import { connect, type Socket } from 'node:net'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startAttacker, type Attacker } from '../fixtures/attacker.js'
import { loadTrustState } from '../fixtures/forgeries.js'
import { fetchMetrics } from '../fixtures/metrics.js'
import { modules } from '../fixtures/faulty/modules.js'

let network: LocalNetwork
let victim: LocalPeer
let friend: LocalPeer
const attackers: Attacker[] = []
const sockets: Socket[] = []
let elements = 0

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [modules.intSet] })
  const peers = await network.startPeers(['victim', 'friend'])
  ;[victim, friend] = [peers[0]!, peers[1]!]
  await Promise.all(peers.map(peer => peer.until('sees the other', status => status.peers.length === 1)))
})
afterAll(async () => {
  for (const socket of sockets) socket.destroy()
  await Promise.all(attackers.map(attacker => attacker.stop()))
  await network.stop()
})

async function attack(): Promise<Attacker> {
  const trusted = await loadTrustState(victim, (await victim.status()).network)
  const attacker = await startAttacker({ network: trusted.network, trusted, address: victim.addresses[0]! })
  attackers.push(attacker)
  return attacker
}

async function expectUnharmed(): Promise<void> {
  const call = { version: 1, timeoutMs: 20_000 }
  await friend.control.call({ ...call, peer: victim.id, method: 'insert', args: [elements++] })
  expect((await victim.control.call({ ...call, method: 'size', args: [] })).result).toBe(elements)
}

it('a flood of invalid gossip is counted, its sender is named and banned, and calls continue', async () => {
  const attacker = await attack()
  for (let i = 0; i < 10; i++) await attacker.gossip([Buffer.from(`garbage ${i}`)]).catch(() => undefined)
  const status = await victim.until('has banned the attacker', ({ banned }) => banned !== undefined)
  expect(status.banned).toMatchObject([
    { peer: attacker.id, reason: expect.stringMatching(/^it sent invalid gossip/) as string }
  ])
  expect(await fetchMetrics(victim)).toMatch(/instar_refusals_total\{kind="gossip",reason="\w+"\} [1-9]/)
  await expectUnharmed()
})

it('hundreds of silent sockets do not prevent calls', async () => {
  const port = Number(/tcp\/(\d+)/.exec(victim.addresses[0]!)?.[1])
  for (let i = 0; i < 400; i++) {
    const socket = connect(port, '127.0.0.1')
    socket.on('error', () => undefined)
    sockets.push(socket)
  }
  await expectUnharmed()
})
