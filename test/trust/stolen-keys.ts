// The set-up and the steps that the tests of stolen keys share.

import { cp, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import { authorizedKeyIds, loadKeystore, type MetadataRole, type TrustState } from '@instar/signer/internal'
import { expect } from 'vitest'
import { signDocument } from '../../packages/signer/src/authoring/document-bodies.js'
import { documentNumberLimit } from '../../packages/signer/src/metadata/document-numbers.js'
import { loadTrustState } from '../fixtures/forgeries.js'
import { intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { expectedExit, extractChapters, runStep } from '../fixtures/runbook.js'

const chapters = extractChapters(await readFile(new URL('../../docs/operating/runbooks.md', import.meta.url), 'utf8'))

/** Starts two peers of a network whose keys are divided among several people. */
export async function start(): Promise<readonly [LocalPeer, LocalPeer]> {
  await createNetwork({ classes: [intSetModule(1)] })
  const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
  await Promise.all([one, two].map(peer => peer.until('sees the other', ({ peers }) => peers.length === 1)))
  const own = await loadKeystore(network.keysDirectory)
  const idOf = (role: MetadataRole) => own.keysFor(role)[0]!.key.keyId
  await runRunbookChapter(one, 'From one key to several', { ROOT: idOf('root'), AUTHOR: idOf('targets') })
  // The runbook expects the online, halt and admission keys in these three folders. Copy the founder's keys into each.
  for (const place of ['online', 'oncall', 'door'])
    await cp(network.keysDirectory, join(network.directory, place), { recursive: true })
  return [one, two]
}

export async function runRunbookChapter(
  at: LocalPeer,
  title: string,
  names: Readonly<Record<string, string>>
): Promise<void> {
  const steps = chapters.find(each => each.title === title)?.steps ?? []
  expect(steps.length).toBeGreaterThan(0)
  const shell = {
    folder: network.directory,
    env: { ...names, INSTAR_DATA: at.dataDirectory },
    more: (step: string) => (step.includes('keys create') ? ['--no-passphrase'] : [])
  }
  for (const step of steps) {
    const { code, out, err } = await runStep(step, shell)
    expect({ step, code, err }, out).toEqual({ step, ...expectedExit(out) })
  }
}

export const fetchTrustState = async (peer: LocalPeer): Promise<TrustState> =>
  loadTrustState(peer, (await peer.status()).network)

/**
 * Uses stolen keys to sign a document with the highest version number that peers accept, and submits it to both peers. Returns the id of
 * the first key.
 */
export async function runFastForwardAttack(
  peers: readonly LocalPeer[],
  role: Exclude<MetadataRole, 'root'>,
  from: readonly string[]
): Promise<string> {
  const trusted = await fetchTrustState(peers[0]!)
  const held = trusted[role]!
  const delegator = role === 'halt' || role === 'admission' ? trusted.targets : trusted.roots.at(-1)
  const version = documentNumberLimit(role, delegator!.version) - 1
  const keystores = await Promise.all(from.map(name => loadKeystore(join(network.directory, name))))
  const authorized = authorizedKeyIds(trusted, role)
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

export async function expectRecovered(peers: readonly LocalPeer[], role: MetadataRole, stolen: string): Promise<void> {
  for (const peer of peers) {
    const status = await peer.until('is fresh', ({ trust }) => trust.fresh && trust.root > 1)
    expect(status).toMatchObject({ newest: 1, running: { version: 1 }, trust: { forks: [] } })
    const state = await fetchTrustState(peer)
    expect(authorizedKeyIds(state, role)).not.toContain(stolen)
    await peer.control.call({ method: 'insert', args: [7], timeoutMs: 20_000 })
  }
}
