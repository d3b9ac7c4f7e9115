import { omitUndefined } from '@instar/formats'
import { pino } from 'pino'
import { afterEach, expect, test } from 'vitest'
import { makeNetwork, type TestNetwork } from '../authors.js'
import { signHaltDocument } from '../orders.js'
import { stopPeers } from '../peers.js'
import { createSimulatedClock, type SimulatedClock } from '../simulated-clock.js'
import type { AuditEntry } from '../../src/store/audit-line.js'
import { openOnlineSigner } from '../../src/trust/online-signer.js'
import { TrustRenewal, type TrustRenewalInit } from '../../src/trust/renewal.js'
import { TrustService } from '../../src/trust/trust-service.js'

const day = 86_400_000
const renewals: TrustRenewal[] = []
afterEach(async () => {
  await Promise.all(renewals.splice(0).map(each => each.stop()))
  await stopPeers()
})

interface Signing {
  readonly trust: TrustService
  readonly renewal: TrustRenewal
  readonly signed: AuditEntry[]
}

interface SigningInit {
  readonly network: TestNetwork
  readonly clock: SimulatedClock
  readonly index?: number
  readonly signers?: number
  readonly random?: () => number
  readonly keys?: string
  readonly checkEveryMs?: number
  /** If set, `caughtUp` is called before `start`, as if the peer had received the newest documents very quickly. */
  readonly isCaughtUp?: true
  readonly isClockWrong?: NonNullable<TrustRenewalInit['isClockWrong']>
}

/** Starts a trust service and its renewal, without a disk or a network. */
async function startSigning(init: SigningInit): Promise<Signing> {
  const { network, clock, index = 0, signers = 1, checkEveryMs = 3_600_000 } = init
  const log = pino({ level: 'silent' })
  const signed: AuditEntry[] = []
  const audit = {
    setAtStart: 0,
    logRejection: () => undefined,
    append: async (...entries: readonly AuditEntry[]) =>
      void signed.push(...entries.filter(({ event }) => event === 'signed'))
  }
  let set = 0
  const trust = new TrustService({
    network: network.network,
    documents: network.documents,
    store: { readTrust: async () => undefined, writeTrust: async () => ++set },
    audit,
    now: clock.wallMs,
    log,
    onFact: () => undefined
  })
  await trust.start()
  const renewal = new TrustRenewal({
    trust,
    signer: await openOnlineSigner({ directory: init.keys ?? network.keys, index, signers }),
    audit,
    ...clock,
    ...omitUndefined({ isClockWrong: init.isClockWrong }),
    random: init.random ?? (() => 0.5),
    checkEveryMs,
    log
  })
  renewals.push(renewal)
  if (init.isCaughtUp === true) renewal.markCaughtUp()
  renewal.start()
  return { trust, renewal, signed }
}

/** Sends each document that one peer accepts to the others, as gossip would do. */
function connect(...peers: readonly Signing[]): void {
  for (const { trust } of peers) {
    trust.onChange(() => {
      for (const other of peers) {
        if (other.trust === trust) continue
        for (const document of trust.documentsMissingFrom(other.trust.heads()))
          void other.trust.submit(document, 'gossip')
      }
    })
  }
}

const numbers = ({ trust }: Signing) => [trust.state().snapshot?.version, trust.state().timestamp?.version]

test('renews timestamp and snapshot soon after half of their lifetime, throughout a year', async () => {
  const clock = createSimulatedClock(Date.now())
  const peer = await startSigning({ network: await makeNetwork(), clock })
  peer.renewal.markCaughtUp()
  await clock.pass(3.5 * day)
  expect(numbers(peer)).toEqual([1, 1])
  await clock.pass(0.4 * day)
  expect(numbers(peer)).toEqual([1, 2])
  expect(peer.signed).toMatchObject([{ event: 'signed', why: 'halfLife', role: 'timestamp', number: 2 }])
  for (let days = 0; days < 365; days++) {
    await clock.pass(day)
    expect(peer.trust.freshUntilMs()).toBeGreaterThan(clock.wallMs() + 3 * day)
  }
  const [snapshot, timestamp] = numbers(peer)
  expect(snapshot).toBe(3)
  expect(timestamp).toBeGreaterThan(90)
  expect(timestamp).toBeLessThan(110)
})

test('signs nothing while its neighbours report a wrong clock, and continues when the clock is corrected', async () => {
  const clock = createSimulatedClock(Date.now())
  let isWrong = true
  const isClockWrong = () => isWrong
  const peer = await startSigning({ network: await makeNetwork(), clock, isClockWrong, isCaughtUp: true })
  await clock.pass(6 * day)
  expect(peer.signed).toEqual([])
  isWrong = false
  await clock.pass(0.1 * day)
  expect(peer.signed).toMatchObject([{ event: 'signed', role: 'timestamp' }])
})

test('signs a snapshot and a timestamp at once after a publication without them', async () => {
  const clock = createSimulatedClock(Date.now())
  const network = await makeNetwork()
  const peer = await startSigning({ network, clock })
  peer.renewal.markCaughtUp()
  await clock.pass(1000)
  const documents = await network.next()
  for (const document of [documents[0]!, documents.at(-1)!]) await peer.trust.submit(document, 'the publisher')
  expect(peer.trust.newest().version).toBe(2)
  expect(peer.trust.freshUntilMs()).toBe(0)
  await clock.pass(1000)
  expect(peer.trust.freshUntilMs()).toBeGreaterThan(clock.wallMs())
  expect(peer.signed.map(each => [each['why'], each['role'], each['number']])).toEqual([
    ['join', 'snapshot', 2],
    ['join', 'timestamp', 2]
  ])
  await clock.pass(day)
  expect(peer.signed).toHaveLength(2)

  // A new halt document also needs a new snapshot, or peers could no longer confirm that their trust documents are current.
  await peer.trust.submit(await signHaltDocument(network, 2, { expiresMs: clock.wallMs() + 365 * day }), 'an operator')
  expect(peer.trust.freshUntilMs()).toBe(0)
  await clock.pass(1000)
  expect(peer.trust.freshUntilMs()).toBeGreaterThan(clock.wallMs())
  expect(peer.signed).toHaveLength(4)
})

test('signs nothing if a publication contains its own snapshot', async () => {
  const clock = createSimulatedClock(Date.now())
  const network = await makeNetwork()
  const peer = await startSigning({ network, clock })
  peer.renewal.markCaughtUp()
  await clock.pass(1000)
  for (const document of await network.next()) {
    await peer.trust.submit(document, 'the publisher')
    await clock.pass(50)
  }
  await clock.pass(day)
  expect(peer.signed).toEqual([])
})

test('only one of two signers signs, and the other takes over when it stops', async () => {
  const clock = createSimulatedClock(Date.now())
  const network = await makeNetwork()
  const both = [
    await startSigning({ network, clock, index: 0, signers: 2, random: () => 0.2 }),
    await startSigning({ network, clock, index: 1, signers: 2, random: () => 0.9 })
  ]
  connect(...both)
  for (const { renewal } of both) renewal.markCaughtUp()
  await clock.pass(12 * day)
  // The second signer finds that the documents are already renewed.
  expect(both.map(({ signed }) => signed.length)).toEqual([3, 0])
  await both[0]!.renewal.stop()
  await clock.pass(12 * day)
  expect(both[1]!.signed.length).toBeGreaterThan(2)
  for (const [index, { signed }] of both.entries())
    expect(signed.every(({ number }) => (number as number) % 2 === index)).toBe(true)
  expect(numbers(both[0]!)).toEqual(numbers(both[1]!))
})

test.each([
  ['with different document numbers', 2],
  ['that are both configured as the only signer', 1]
])('two signers %s that sign at the same time end with the same fresh documents', async (_, signers) => {
  const clock = createSimulatedClock(Date.now())
  const network = await makeNetwork()
  const both = [
    await startSigning({ network, clock, index: 0, signers }),
    await startSigning({ network, clock, index: signers - 1, signers })
  ]
  for (const { renewal } of both) renewal.markCaughtUp()
  const documents = await network.next()
  for (const { trust } of both)
    for (const document of [documents[0]!, documents.at(-1)!]) await trust.submit(document, 'x')
  // The peers exchange documents only after both have signed.
  await clock.pass(5000)
  expect(both.map(({ signed }) => signed.length)).toEqual([2, 2])
  connect(...both)
  for (const { trust } of both) {
    const other = both.find(each => each.trust !== trust)!
    for (const document of trust.documentsMissingFrom(other.trust.heads())) await other.trust.submit(document, 'gossip')
  }
  await clock.pass(day)
  expect(both[0]!.trust.heads()).toEqual(both[1]!.trust.heads())
  for (const { trust } of both) expect(trust.freshUntilMs()).toBeGreaterThan(clock.wallMs())
  expect(both.map(({ signed }) => signed.length)).toEqual([2, 2])
})

test('signs nothing until it has caught up with its neighbours, or has had no neighbours for a minute', async () => {
  const clock = createSimulatedClock(Date.now() + 30 * day)
  const network = await makeNetwork()
  const peer = await startSigning({ network, clock })
  await clock.pass(30_000)
  expect(peer.signed).toEqual([])
  expect(peer.trust.freshUntilMs()).toBeLessThan(clock.wallMs())
  await clock.pass(31_000)
  expect(peer.signed).toHaveLength(1)
  expect(peer.trust.freshUntilMs()).toBeGreaterThan(clock.wallMs())
})

test('signs at once if the first sync was complete before it started', async () => {
  const clock = createSimulatedClock(Date.now() + 30 * day)
  const peer = await startSigning({ network: await makeNetwork(), clock, isCaughtUp: true })
  await clock.pass(1000)
  expect(peer.signed).toHaveLength(1)
})

test('renews within three minutes after the machine slept, but signs nothing while the clock is wrong for a moment', async () => {
  const clock = createSimulatedClock(Date.now())
  const peer = await startSigning({ network: await makeNetwork(), clock, checkEveryMs: 60_000 })
  peer.renewal.markCaughtUp()
  await clock.pass(3_600_000)
  const nowMs = clock.wallMs()
  clock.setWall(nowMs + 3650 * day)
  await clock.pass(90_000)
  clock.setWall(nowMs + 120_000)
  await clock.pass(3 * 60_000)
  expect(peer.signed).toEqual([])
  clock.sleep(5 * day)
  await clock.pass(3 * 60_000 + 1000)
  expect(peer.signed).toHaveLength(1)
})

test('reports when it will sign next, and reports if the root document does not list its keys', async () => {
  const clock = createSimulatedClock(Date.now())
  const network = await makeNetwork()
  const stranger = await makeNetwork()
  const peer = await startSigning({ network, clock, keys: stranger.keys })
  peer.renewal.markCaughtUp()
  await clock.pass(1000)
  expect(peer.renewal.status().problem).toBeUndefined()
  expect(peer.renewal.status().nextMs).toBeGreaterThan(clock.wallMs() + 3 * day)
  await clock.pass(4 * day)
  expect(peer.renewal.status().problem).toMatch(/names none of the snapshot keys/)
  expect(peer.signed).toEqual([])
  await peer.renewal.stop()
  expect(clock.waiting).toBe(0)
})
