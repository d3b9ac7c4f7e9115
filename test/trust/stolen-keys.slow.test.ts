// These tests run chapters of docs/runbooks.md with real peers. A thief has used stolen keys, and the commands of the chapter must repair
// the network.
import { cp, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { authorizedKeys, haltsOf, loadKeystore, type MetadataRole, type TrustState } from '@instar/signer'
import { afterEach, describe, expect, it } from 'vitest'
import { signDocument } from '../../packages/signer/src/authoring/bodies.js'
import { numberLimit } from '../../packages/signer/src/metadata/numbers.js'
import { trustedBy } from '../fixtures/forgeries.js'
import { intSetModule } from '../fixtures/modules.js'
import { chaptersOf, runStep } from '../fixtures/runbook.js'
import { runsEverything } from '../fixtures/selection.js'

const chapters = chaptersOf(await readFile(new URL('../../docs/runbooks.md', import.meta.url), 'utf8'))
const timeoutMs = 180_000

let network: LocalNetwork
afterEach(() => network.stop())

/** Starts two peers of a network whose keys are divided among several people. */
async function start(): Promise<readonly [LocalPeer, LocalPeer]> {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
  await Promise.all([one, two].map(peer => peer.until('sees the other', ({ peers }) => peers.length === 1)))
  const own = await loadKeystore(network.keysDirectory)
  const idOf = (role: MetadataRole) => own.keysFor(role)[0]!.key.keyId
  await run(one, 'From one key to several', { ROOT: idOf('root'), AUTHOR: idOf('targets') })
  // The runbook expects the online, halt and admission keys in these three folders. Copy the founder's keys into each.
  for (const place of ['online', 'oncall', 'door'])
    await cp(network.keysDirectory, join(network.directory, place), { recursive: true })
  return [one, two]
}

async function run(at: LocalPeer, title: string, names: Readonly<Record<string, string>>): Promise<void> {
  const steps = chapters.find(each => each.title === title)?.steps ?? []
  expect(steps.length).toBeGreaterThan(0)
  const shell = {
    folder: network.directory,
    env: { ...names, INSTAR_DATA: at.dataDirectory },
    more: (step: string) => (step.includes('keys create') ? ['--no-passphrase'] : [])
  }
  for (const step of steps) {
    const { code, out, err } = await runStep(step, shell)
    expect({ step, code, err }, out).toEqual({ step, code: 0, err: '' })
  }
}

const stateOf = async (peer: LocalPeer): Promise<TrustState> => trustedBy(peer, (await peer.status()).network)

/**
 * Uses stolen keys to sign a document with the highest version number that peers accept, and submits it to both peers. Returns the id of
 * the first key.
 */
async function driveUp(
  peers: readonly LocalPeer[],
  role: Exclude<MetadataRole, 'root'>,
  from: readonly string[]
): Promise<string> {
  const trusted = await stateOf(peers[0]!)
  const held = trusted[role]!
  const delegator = role === 'halt' || role === 'admission' ? trusted.targets : trusted.roots.at(-1)
  const version = numberLimit(role, delegator!.version) - 1
  const keystores = await Promise.all(from.map(name => loadKeystore(join(network.directory, name))))
  const authorized = authorizedKeys(trusted, role)
  const signers = keystores.flatMap(each => each.keysFor(role).filter(({ key }) => authorized.includes(key.keyId)))
  // The document expires later than the genuine ones, but early enough for peers to accept it.
  const expires = new Date(Date.now() + 7.5 * 86_400_000).toISOString().replace(/\.\d+Z$/, 'Z')
  const document = await signDocument({ ...held.signed, version, expires }, signers)
  for (const peer of peers) {
    const [verdict] = await peer.control.submit({ documents: [document] })
    expect([verdict?.verdict, verdict?.code]).toBeOneOf([
      ['accept', undefined],
      ['ignore', 'Known']
    ])
  }
  return signers[0]!.key.keyId
}

async function expectWell(peers: readonly LocalPeer[], role: MetadataRole, stolen: string): Promise<void> {
  for (const peer of peers) {
    const status = await peer.until('is fresh', ({ trust }) => trust.fresh && trust.root > 1)
    expect(status).toMatchObject({ newest: 1, running: { version: 1 }, trust: { forks: [] } })
    const state = await stateOf(peer)
    expect(authorizedKeys(state, role)).not.toContain(stolen)
    await peer.control.call({ method: 'insert', args: [7], timeoutMs: 20_000 })
  }
}

it.runIf(runsEverything)(
  'a person without online keys can halt and resume a version, because a peer with online keys signs the rest',
  { timeout: timeoutMs },
  async () => {
    const [one, two] = await start()
    for (const role of ['root', 'targets', 'halt', 'admission'])
      await removeKeys(join(network.directory, 'online'), role)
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
      for (const peer of [one, two]) expect(haltsOf(await stateOf(peer)).get(1)?.order).toBe(word)
    }
  }
)

async function removeKeys(keystore: string, role: string): Promise<void> {
  for (const name of await readdir(keystore)) if (name.startsWith(`${role}-`)) await rm(join(keystore, name))
}

describe('a stolen key, even after its thief has used the highest version number,', () => {
  it('for the timestamp role is replaced', { timeout: timeoutMs }, async () => {
    const peers = await start()
    const STOLEN = await driveUp(peers, 'timestamp', ['online'])
    await run(peers[1], 'A timestamp key is stolen', { STOLEN })
    await expectWell(peers, 'timestamp', STOLEN)
  })

  it.runIf(runsEverything)('for the snapshot role is replaced', { timeout: timeoutMs }, async () => {
    const peers = await start()
    const STOLEN = await driveUp(peers, 'snapshot', ['online'])
    await run(peers[0], 'A snapshot key is stolen', { STOLEN })
    await expectWell(peers, 'snapshot', STOLEN)
  })

  it.runIf(runsEverything)(
    'of three authors is replaced, and stays replaced after a restart',
    { timeout: timeoutMs },
    async () => {
      const peers = await start()
      const STOLEN = await driveUp(peers, 'targets', ['carol', 'alice', 'bob'])
      await run(peers[0], "An author's key is stolen", { STOLEN })
      await expectWell(peers, 'targets', STOLEN)
      await peers[1].kill()
      await peers[1].start()
      await expectWell(peers, 'targets', STOLEN)
    }
  )

  it.runIf(runsEverything).each([
    ['halt', 'A halt key is stolen', ['oncall']],
    ['admission', 'An admission key is stolen', ['door']]
  ] as const)('for %s is replaced', { timeout: timeoutMs }, async (role, title, from) => {
    const peers = await start()
    if (role === 'halt') {
      const halting = ['halt', '1', '--reason', '"a drill"', '--keys', './oncall'].join(' ')
      const shell = { folder: network.directory, env: { INSTAR_DATA: peers[0].dataDirectory }, more: () => [] }
      expect(await runStep(`instar ${halting}`, shell)).toMatchObject({ code: 0 })
    }
    const STOLEN = await driveUp(peers, role, from)
    await run(peers[0], title, { STOLEN })
    await expectWell(peers, role, STOLEN)
  })

  it.runIf(runsEverything)('for the root role, below the threshold, is replaced', { timeout: timeoutMs }, async () => {
    const peers = await start()
    const carol = await loadKeystore(join(network.directory, 'carol'))
    const STOLEN = carol.keysFor('root')[0]!.key.keyId
    await run(peers[0], 'A root key below the threshold is stolen', { STOLEN })
    await expectWell(peers, 'root', STOLEN)
  })
})
