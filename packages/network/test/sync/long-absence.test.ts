import { effectiveHaltOrders, refreshTimestamp } from '@instar/signer/internal'
import { afterEach, expect, test } from 'vitest'
import { makeNetwork } from '../authors.js'
import { signHaltDocument, signKeyRotation } from '../orders.js'
import { startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

const year = 365 * 86_400_000

test('a peer that was off for a year gets all rotated keys, versions and halts from a neighbour', async () => {
  const network = await makeNetwork()
  const away = await startPeer({ network: network.network, documents: network.documents })
  await away.stop()
  expect(away.trust.freshUntilMs()).toBeGreaterThan(Date.now())

  const nowMs = Date.now() + year
  const later: Uint8Array[] = []
  for (let i = 0; i < 3; i++) later.push(...(await network.next()))
  later.push(await signHaltDocument(network, 4, { expiresMs: Date.now() + 10 * year }))
  // Replace all keys, even the root keys. This invalidates the signatures on all of the absent peer's documents.
  const first = await signKeyRotation(network, ['root', 'timestamp'])
  const second = await signKeyRotation(network, ['targets', 'snapshot'], [first.signers.get('root')!])
  later.push(first.root, second.root)
  const { targets } = away.trust.state()
  const newest = JSON.parse(Buffer.from(later[8]!).toString()) as { signed: { version: number; targets: object } }
  expect(newest.signed.version).toBeGreaterThan(targets!.version)
  const body = { ...newest.signed, version: newest.signed.version + 1, expires: '2099-01-01T00:00:00Z' }
  later.push(await network.sign('targets', body as never, [second.signers.get('targets')!]))
  const online = { snapshot: second.signers.get('snapshot')!, timestamp: first.signers.get('timestamp')! }
  const { documents } = await refreshTimestamp(network.state(), online, nowMs)
  later.push(...documents)

  const now = () => nowMs
  const neighbour = await startPeer({ network: network.network, documents: [...network.documents, ...later], now })
  expect(neighbour.trust.freshUntilMs()).toBeGreaterThan(nowMs)
  const back = await startPeer({
    network: network.network,
    root: away.directory.paths.root,
    bootstrap: [neighbour.address],
    now
  })
  expect(back.trust.freshUntilMs()).toBeLessThan(nowMs)
  await until(() => back.trust.freshUntilMs() > nowMs, 'it is fresh')
  await until(() => back.versions().length === 4, 'it knows all versions')
  expect(back.trust.heads()).toEqual(neighbour.trust.heads())
  expect(back.trust.state().roots).toHaveLength(3)
  expect(effectiveHaltOrders(back.trust.state()).get(4)?.order).toBe('halt')
})
