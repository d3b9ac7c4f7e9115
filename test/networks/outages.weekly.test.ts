import type { LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { needsLab, routerKinds } from '../fixtures/lab/lab.js'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import {
  call,
  depositFrom,
  onPort4001,
  runInstarAtPeer,
  startPeerBehindRouter,
  startPeerOnMachine,
  startPublicServer,
  untilCommitted,
  untilRelays
} from './homes.js'

async function untilCallArrives(from: LocalPeer, to: LocalPeer, after: string): Promise<void> {
  const ask = () => from.control.call({ peer: to.id, method: 'balance', args: [], timeoutMs: 2000 })
  await expect.poll(ask, { timeout: 90_000, interval: 200, message: `a call after ${after}` }).toBeDefined()
}

async function expectAlone(peer: LocalPeer, error: string): Promise<void> {
  const problems = async () => (await peer.status()).problems.join('\n')
  await expect
    .poll(problems, { timeout: 120_000, interval: 1000 })
    .toMatch(new RegExp(`reaches no other peer since .*\\(${error}\\)`))
  expect(await problems()).not.toMatch(/gone|join/)
}

test.for(routerKinds)(
  'peers behind %s routers report an outage, and reconnect',
  { ...needsLab(), timeout: 600_000 },
  async kind => {
    const { lab, machine, server } = await startPublicServer()
    const [anna, ben] = [await startPeerBehindRouter(lab, kind), await startPeerBehindRouter(lab, kind)]
    await server.kill()
    await expectAlone(anna, 'refused')
    await server.start(machine.peerOptions())
    await untilCallArrives(ben, anna, 'the restart of the relay')

    anna.home.line.cut()
    await expectAlone(anna, 'timed out')
    anna.home.line.restore()
    await untilCallArrives(ben, anna, 'the return of the link')

    anna.home.changeAddress()
    await untilCallArrives(ben, anna, 'a new outer address')

    const client = depositFrom(await lab.addServer(), [anna], 2)
    await expect.poll(() => call(ben, anna, 'balance'), { timeout: 60_000 }).toBe(1)
    await startPeerOnMachine(await lab.addServer(), ...onPort4001)
    await Promise.all([untilRelays(anna, 2), untilRelays(ben, 2)])
    await call(ben, anna, 'balance')
    machine.line.cut()
    await untilCallArrives(ben, anna, 'the loss of one relay')
    // The client changes to the other relay too, without a failed call.
    await call(ben, anna, 'deposit', 1)
    expect(await client).toEqual([1])
  }
)

test(
  'a peer that reaches no member upgrades only with an approval, or after its link returns',
  needsLab(),
  async () => {
    const { lab, server } = await startPublicServer()
    const homes = [await startPeerBehindRouter(lab, 'keeping'), await startPeerBehindRouter(lab, 'random')] as const
    for (const peer of homes) await runInstarAtPeer(peer, 'peer', 'policy', 'hold', 'on')
    await network.upgrade(server, { modules: [fixtureModule('branch-v2')] })
    await untilCommitted(server, 2)
    await Promise.all(
      homes.map(async peer => {
        await peer.until('waits', ({ versions }) => versions.at(-1)?.phase === 'waiting')
        peer.home.line.cut()
        await peer.until('is cut off', ({ peerCounts }) => peerCounts.connected === 0)
        await runInstarAtPeer(peer, 'resume', '--local')
        await expectAlone(peer, 'timed out')
        expect(await runInstarAtPeer(peer, 'why')).toContain('reaches no other member')
        expect((await peer.status()).running.version).toBe(1)
      })
    )
    await runInstarAtPeer(homes[0], 'peer', 'approve', '2')
    homes[1].home.line.restore()
    for (const peer of homes) await untilCommitted(peer, 2)
  }
)
