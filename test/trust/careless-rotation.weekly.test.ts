import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { loadKeystore } from '@instar/signer/internal'
import { afterEach, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { expectedExit, runStep } from '../fixtures/runbook.js'

let network: LocalNetwork
afterEach(() => network.stop())

const serves = (version: number) => (status: PeerStatus) => status.served?.[1] === version

test('a halt and the admissions stay in force while the authors’ key is rotated and their targets are renewed', async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  // Starting `early` caches an invitation for peer `two`. That peer joins during the key rotation, when no invitation can be signed.
  const [one, early] = (await network.startPeers(['one', 'early'])) as [LocalPeer, LocalPeer]
  await network.upgrade(one, { modules: [intSetModule(2)], schedule: 'manual' })
  await one.until('serves version 2', serves(2))
  const run = async (step: string) => {
    const shell = { folder: network.directory, env: { INSTAR_DATA: one.dataDirectory }, more: () => [] }
    const { code, out, err } = await runStep(step, shell)
    expect({ step, code, err }, out).toEqual({ step, ...expectedExit(out) })
    return out
  }
  await run('instar halt 2 --reason bad --unload --keys ./keys')
  await one.until('serves version 1 only', serves(1))

  const old = (await loadKeystore(network.keysDirectory)).keysFor('targets')[0]!.key.keyId
  await run('instar keys create --role targets --keys ./new --no-passphrase')
  await writeFile(join(network.directory, 'new.json'), await run('instar keys export --keys ./new'))
  await run(`instar keys rotate --role targets --remove ${old} --add new.json -o r.json`)
  await run('instar proposal sign r.json --keys ./keys')
  await run('instar proposal publish r.json --keys ./keys')
  // Start the new peer before the new targets document is published.
  const two = network.addPeer('two')
  await two.start()
  const words = await run('instar network renew --role targets -o t.json')
  await run('instar proposal sign t.json --keys ./new')
  await run('instar proposal publish t.json --keys ./keys')

  for (const peer of [one, early, two]) {
    const isBack = (status: PeerStatus) => status.trust.fresh && status.newest === 2 && status.served !== undefined
    const { trust, admission, served } = await peer.until('is fresh again, and serves', isBack)
    expect(trust.halts).toMatchObject([{ version: 2, reason: 'bad' }])
    expect(admission.admitted).toBe(true)
    expect(served).toEqual([1, 1])
  }
  for (const role of ['halt', 'admission'])
    expect(words).toMatch(new RegExp(`^${role}: 1 of 1 key .*, as before$`, 'm'))
  await run('instar halt 2 --reason "still bad" --unload --keys ./keys')
  await run('instar resume 2 --reason "it is well" --keys ./keys')
  for (const peer of [one, early, two]) await peer.until('serves version 2', serves(2))
})
