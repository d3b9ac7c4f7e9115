import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startAttacker } from '../fixtures/attacker.js'
import { createForgeries, loadTrustState, type Forgeries, type Forgery } from '../fixtures/forgeries.js'
import { modules } from '../fixtures/faulty/modules.js'

const names = [
  'unsigned',
  'signed by an unknown key',
  'with a wrong signature of the author',
  'altered by one bit in its targets',
  'altered by one bit in the descriptor alone',
  'listed by no document',
  'of a version that exists',
  'skipping a version',
  'oversized',
  'garbage',
  'deep garbage'
]

let network: LocalNetwork
let victim: LocalPeer
let third: LocalPeer
let genuine: Forgery
let forgeries: readonly Forgery[]
let authorsOwn: Forgeries['authorsOwn']
let elements = 0

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [modules.intSet] })
  const peers = await network.startPeers(['victim', 'third'], { env: { INSTAR_LOG: 'debug' } })
  ;[victim, third] = [peers[0]!, peers[1]!]
  await Promise.all(peers.map(peer => peer.until('sees the other', status => status.peers.length === 1)))
  ;({ genuine, forgeries, authorsOwn } = await createForgeries(network, victim))
  await serves()
})
afterAll(() => network.stop())

const forgery = (name: string): Forgery => forgeries.find(each => each.name === name)!
const parts = ({ documents, descriptor }: Forgery) => [...documents, ...(descriptor === undefined ? [] : [descriptor])]

async function serves(): Promise<void> {
  await victim.control.call({ method: 'insert', args: [elements++], version: 1, timeoutMs: 20_000 })
  const size = await victim.control.call({ method: 'size', args: [], version: 1, timeoutMs: 20_000 })
  expect(size.result).toBe(elements)
}

/** Asserts that both peers have stored none of the forged documents, and still run the same version. */
async function expectUntouched(before: readonly string[], forged: readonly Uint8Array[]): Promise<void> {
  for (const peer of [victim, third]) {
    const held = await documentsOf(peer)
    expect(held).toEqual(before)
    for (const document of forged) expect(held).not.toContain(Buffer.from(document).toString('hex'))
    expect(await peer.status()).toMatchObject({
      newest: 1,
      running: { version: 1 },
      trust: { forks: [] },
      problems: []
    })
  }
}

async function documentsOf(peer: LocalPeer): Promise<readonly string[]> {
  const { documents, descriptors } = await peer.control.trustDocuments()
  return [...documents, ...descriptors].map(each => Buffer.from(each).toString('hex'))
}

/** Waits for a line in the log of the attacked peer. @param since the number of lines to skip */
async function logged(since: number, pattern: RegExp): Promise<string> {
  for (const until = Date.now() + 30_000; Date.now() < until;) {
    const lines = (await victim.control.log(10_000)).slice(since)
    const found = lines.find(line => pattern.test(line))
    if (found !== undefined) return found
  }
  throw new Error(
    `no line of the log says ${pattern.source}: ${(await victim.control.log(10_000)).slice(since).join('\n')}`
  )
}

describe('a descriptor', () => {
  it.each(names)('that is %s is refused by the control API', async name => {
    const before = await documentsOf(victim)
    const forged = forgery(name)
    const verdicts = await victim.control.submit(forged)
    await serves()
    expect(verdicts.every(({ verdict, code }) => verdict !== 'accept' && code !== undefined)).toBe(true)
    await expectUntouched(before, parts(forged))
  })

  it.each(names)('that is %s is neither accepted from gossip nor forwarded', async name => {
    const before = await documentsOf(victim)
    const since = (await victim.control.log(10_000)).length
    const trusted = await loadTrustState(victim, (await victim.status()).network)
    const attacker = await startAttacker({ network: trusted.network, trusted, address: victim.addresses[0]! })
    try {
      // Leave out larger documents, because gossip cannot carry them.
      const forged = parts(forgery(name)).filter(part => part.length < 60_000)
      await attacker.gossip(forged)
      if (forged.every(part => part.length < 15_000)) await logged(since, new RegExp(`${attacker.id}.*"code":"\\w+"`))
      await serves()
      await expectUntouched(before, forged)
    } finally {
      await attacker.stop()
    }
  })

  it.each(names)('that is %s is not accepted from a peer that sends it on request', async name => {
    const before = await documentsOf(victim)
    const since = (await victim.control.log(10_000)).length
    const trusted = await loadTrustState(victim, (await victim.status()).network)
    const documents = parts(forgery(name))
    const attacker = await startAttacker({
      network: trusted.network,
      trusted,
      address: victim.addresses[0]!,
      documents
    })
    try {
      await logged(since, new RegExp(`${attacker.id}.*"code":"\\w+"|"code":"\\w+".*${attacker.id}`))
      expect(attacker.pulls()).toBeGreaterThan(0)
      await serves()
      await expectUntouched(before, documents)
    } finally {
      await attacker.stop()
    }
  })

  it('that is genuine is accepted and forwarded (positive control)', async () => {
    const verdicts = await victim.control.submit(genuine)
    expect(verdicts.map(({ verdict }) => verdict)).toEqual(verdicts.map(() => 'accept'))
    for (const peer of [victim, third]) await peer.until('trusts version 2', ({ newest }) => newest === 2)
    await serves()
  })

  it('that its author has signed, but that skips a version, changes nothing', async () => {
    await victim.control.submit(authorsOwn.skipping)
    await serves()
    expect(await victim.status()).toMatchObject({ newest: 2, trust: { forks: [] } })
  })

  it('that its author has signed, but that changes an existing version, is reported as a fork, and the peer continues to serve', async () => {
    await victim.control.submit(authorsOwn.redefining)
    await serves()
    for (const peer of [victim, third]) {
      const status = await peer.until('has the evidence', ({ trust }) => trust.forks.includes(1))
      expect(status.problems.join('\n')).toMatch(
        /Version 1 is forked: two valid descriptors of it are known .*signed by key/
      )
    }
  })
})
