import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(() => network.stop())

test('a disconnected peer gets an upgrade offline: from a file while it is stopped, or from a mirror while it runs', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
  const [one, two, three] = await network.startPeers(['one', 'two', 'three'])
  for (const peer of [two!, three!]) {
    await peer.until('serves version 1', status => status.served !== undefined)
    await peer.stop()
  }
  await network.upgrade(one!, { modules: [fixtureModule('counter-by-ten')] })
  await one!.until('serves version 2', status => status.served?.[1] === 2)
  const [file, mirror] = [join(network.directory, 'network.tar'), join(network.directory, 'mirror')]
  expect(await instar('network', 'export', file, '--from', '2', '--data', one!.dataDirectory)).toMatchObject({
    bundles: [expect.any(String)]
  })
  expect(await instar('network', 'export', '--mirror', mirror, '--data', one!.dataDirectory)).toMatchObject({
    kept: 0,
    missingBundles: []
  })
  await one!.stop()

  const importing = ['network', 'import', file, '--data', two!.dataDirectory]
  expect(await instar(...importing, '--dry-run')).toMatchObject({ unused: 0, bundles: [expect.any(String)] })
  expect(await instar(...importing)).toMatchObject({ unused: 0, bundles: [expect.any(String)] })
  await two!.start()
  await two!.until('serves version 2', status => status.served?.[1] === 2)
  expect(await instar(...importing)).toMatchObject({ documents: 0, bundles: [] })
  await two!.stop()

  await three!.start()
  expect((await three!.status()).newest).toBe(1)
  expect(await instar('network', 'import', mirror, '--data', three!.dataDirectory)).toMatchObject({
    unused: 0,
    bundles: [expect.any(String)]
  })
  await three!.until('serves version 2', status => status.served?.[1] === 2)
})

test('a network can be exported from a peer and imported again, whether the peer runs or not', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
  const [one] = await network.startPeers(['one'])
  const data = ['--data', one!.dataDirectory]
  const [file, mirror] = [join(network.directory, 'network.tar'), join(network.directory, 'mirror')]
  for (const running of [true, false]) {
    if (!running) await one!.stop()
    expect(await instar('network', 'export', file, ...data)).toMatchObject({ to: 1, missingBundles: [] })
    expect(await instar('network', 'export', '--mirror', mirror, ...data)).toMatchObject({
      bundles: [expect.any(String)]
    })
    expect(await instar('network', 'import', file, ...data)).toMatchObject({ documents: 0, unused: 0 })
    expect(await instar('network', 'import', mirror, ...data)).toMatchObject({ documents: 0, unused: 0 })
  }
})

async function instar(...args: readonly string[]): Promise<Record<string, unknown>> {
  const { code, out, err } = await runInstar([...args, '--json'])
  expect(code, err).toBe(0)
  return JSON.parse(out.trim().split('\n').at(-1) ?? '') as Record<string, unknown>
}
