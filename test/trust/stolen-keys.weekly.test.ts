import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { effectiveHaltOrders, loadKeystore } from '@instar/signer/internal'
import { describe, expect, it } from 'vitest'
import { network } from '../fixtures/network.js'
import { runStep } from '../fixtures/runbook.js'
import { expectRecovered, fetchTrustState, runFastForwardAttack, runRunbookChapter, start } from './stolen-keys.js'

it('a person without online keys can halt and resume a version, because a peer with online keys signs the rest', async () => {
  const [one, two] = await start()
  for (const role of ['root', 'targets', 'halt', 'admission']) await removeKeys(join(network.directory, 'online'), role)
  for (const role of ['root', 'targets', 'snapshot', 'timestamp', 'admission'])
    await removeKeys(join(network.directory, 'oncall'), role)
  await two.stop()
  await two.start({ words: ['--online-keys', join(network.directory, 'online')] })
  await two.until('sees the other', ({ peers }) => peers.some(peer => peer.connected))
  const shell = { folder: network.directory, env: { INSTAR_DATA: one.dataDirectory }, more: () => [] }
  const order = (word: string) => runStep(`instar ${word} 1 --reason "a drill" --keys ./oncall --wait 60s`, shell)
  for (const word of ['halt', 'resume']) {
    const { code, out, err } = await order(word)
    expect({ code, err }, out).toEqual({ code: 0, err: '' })
    expect(out).toContain('1 of 1 connected peers have received it.')
    expect(out).toContain('The trust documents are fresh until')
    for (const peer of [one, two]) expect(effectiveHaltOrders(await fetchTrustState(peer)).get(1)?.order).toBe(word)
  }
})

async function removeKeys(keystore: string, role: string): Promise<void> {
  for (const name of await readdir(keystore)) if (name.startsWith(`${role}-`)) await rm(join(keystore, name))
}

describe('a stolen key, even after its thief has used the highest version number,', () => {
  it('for the snapshot role is replaced', async () => {
    const peers = await start()
    const STOLEN = await runFastForwardAttack(peers, 'snapshot', ['online'])
    await runRunbookChapter(peers[0], 'A snapshot key is stolen', { STOLEN })
    await expectRecovered(peers, 'snapshot', STOLEN)
  })

  it('of three authors is replaced, and stays replaced after a restart', async () => {
    const peers = await start()
    const STOLEN = await runFastForwardAttack(peers, 'targets', ['carol', 'alice', 'bob'])
    await runRunbookChapter(peers[0], "An author's key is stolen", { STOLEN })
    await expectRecovered(peers, 'targets', STOLEN)
    await peers[1].kill()
    await peers[1].start()
    await expectRecovered(peers, 'targets', STOLEN)
  })

  it.each([
    ['halt', 'A halt key is stolen', ['oncall']],
    ['admission', 'An admission key is stolen', ['door']]
  ] as const)('for %s is replaced', async (role, title, from) => {
    const peers = await start()
    if (role === 'halt') {
      const halting = ['halt', '1', '--reason', '"a drill"', '--keys', './oncall'].join(' ')
      const shell = { folder: network.directory, env: { INSTAR_DATA: peers[0].dataDirectory }, more: () => [] }
      expect(await runStep(`instar ${halting}`, shell)).toMatchObject({ code: 0 })
    }
    const STOLEN = await runFastForwardAttack(peers, role, from)
    await runRunbookChapter(peers[0], title, { STOLEN })
    await expectRecovered(peers, role, STOLEN)
  })

  it('for the root role, below the threshold, is replaced', async () => {
    const peers = await start()
    const carol = await loadKeystore(join(network.directory, 'carol'))
    const STOLEN = carol.keysFor('root')[0]!.key.keyId
    await runRunbookChapter(peers[0], 'A root key below the threshold is stolen', { STOLEN })
    await expectRecovered(peers, 'root', STOLEN)
  })
})
