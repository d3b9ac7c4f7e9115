// A bundle with a gRPC contract contains protobuf.js, and the vectors contain no code of other projects. So 0.6.0 builds this bundle anew.

import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { createGrpcCaller } from '../programs/grpc.js'
import { createAndStart, publish } from './bundle-kinds.js'
import { createHome } from './home.js'
import { clone, Installation, stopPeers } from './installation.js'
import { install } from './last-release.js'
import { findOrPackRelease } from './released-builds.js'
import { peer, startWithHttp } from './vector-peer.js'

test(
  'this build runs the gRPC bundles of 0.6.0 through an upgrade and a rollback',
  needs("Python's gRPC"),
  async () => {
    const old = await install(await findOrPackRelease('0.6.0', await createHome()), await createHome())
    const project = dirname(await old.writeModule(1))
    await cp(dirname(exampleModule('quotes/v1')), project, { recursive: true })
    await createAndStart(old, '--class', join(project, 'v1.ts'))
    await publish(old, join(project, 'v2.ts'))
    await stopPeers()

    const instar = new Installation(clone, old.home)
    const { ask } = createGrpcCaller(`http://127.0.0.1:${await startWithHttp(instar)}`)
    const getPrices = () => Promise.all([ask(1, 'Prices/Get', { name: 'tea' }), ask(2, 'Quotes/Get', { name: 'tea' })])
    const prices = [{ amount: 7 }, { amount: 700 }]
    await instar.reaches(peer, 2, 'waiting')
    expect(await getPrices()).toEqual(prices)
    await instar.run(peer, 'peer', 'approve', '2')
    await instar.reaches(peer, 2, 'trial')
    expect(await getPrices()).toEqual(prices)
    await instar.sign(peer, 'halt', '2', '--wait', '0s')
    await instar.reaches(peer, 2, 'rolledBack')
    await instar.until(peer, 'has rolled back', ({ running }) => running.version === 1)
    expect(await ask(1, 'Prices/Get', { name: 'tea' })).toEqual(prices[0])
  }
)
