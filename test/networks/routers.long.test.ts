import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needsLab } from '../fixtures/lab/lab.js'
import { network } from '../fixtures/network.js'
import {
  call,
  createInvitationText,
  depositFrom,
  joinWithInvitation,
  runInstarAtPeer,
  startPeerBehindRouter,
  startPublicServer,
  untilServing,
  writeLargePatch
} from './homes.js'

test(
  'calls, queued calls, bundles and a new peer pass through a relay, behind both kinds of router',
  needsLab(),
  async () => {
    const { lab, machine, server } = await startPublicServer()
    const anna = await startPeerBehindRouter(lab, 'keeping')
    const relayed = (await anna.status()).addresses.filter(each => each.includes('/p2p-circuit'))
    const ben = await joinWithInvitation(
      await createInvitationText(anna, relayed),
      await (await lab.addHome('random')).addMachine()
    )
    await untilServing(ben)
    expect(await runInstarAtPeer(anna, 'status')).toMatch(/reached +through the relay /)

    expect(await call(anna, anna, 'transfer', ben.id, 10)).toBe(10)
    await call(ben, ben, 'pay', anna.id, 3)
    await expect.poll(() => call(ben, anna, 'balance'), { timeout: 60_000 }).toBe(-7)
    expect(await depositFrom(await (await lab.addHome('random')).addMachine(), [anna, ben])).toEqual([-6, 8])

    // The server cannot store the bundle, so Ben must get it from Anna.
    const folder = await network.buildUpgrade(anna, { modules: [await writeLargePatch(1e6)] })
    const bundles = join(server.dataDirectory, 'bundles')
    machine.sh(`mount --bind -o ro '${bundles}' '${bundles}'`)
    await network.publish(anna, folder)
    await ben.until(
      'has the code',
      ({ versions }) => versions.some(({ phase }) => ['waiting', 'trial'].includes(phase)),
      180_000
    )
    expect((await server.status()).reach?.relaying?.bytes).toBeGreaterThan(700_000)
  }
)
