import * as fc from 'fast-check'
import { InstarError } from '@instar/formats'
import { beforeAll, describe, expect, it } from 'vitest'
import { propertyRuns } from '../../../test/property-budget.js'
import { revokedSerialsTargetPath } from '../src/metadata/admission.js'
import { metadataRoles, type MetadataRole } from '../src/metadata/document.js'
import {
  authorizedKeyIds,
  buildPublishableDocuments,
  createEmptyTrustState,
  createHaltOrder,
  createKeyPair,
  createProposal,
  effectiveAdmissionRules,
  effectiveHaltOrders,
  listAuthorizedKeyIds,
  listDocumentsPeerLacks,
  listDocumentsToStore,
  listTrustedUpgrades,
  refreshTimestamp,
  restoreTrustState,
  signProposal,
  summariseTrustHeads,
  trustFreshUntilMs,
  type OnlineKeys,
  type Proposal,
  type Signer,
  type TrustState
} from '../src/internal.js'
import {
  applyDocuments,
  createTestHaltOrder,
  createTestNetwork,
  memoryLedger,
  nextDescriptor,
  nowMs,
  signAdmission,
  signHalt,
  signTargets
} from './network-kit.js'

// Simulates careless operators who rotate keys and renew documents in any order, and publish only some of the changes. Throughout, version
// 2 is halted and certificates are required. No sequence of actions may let a peer start version 2 or be admitted without a certificate.

const renewed = ['root', 'targets', 'halt', 'admission'] as const
type Renewed = (typeof renewed)[number]

type Step =
  /**
   * Proposes a key rotation for a role. With `after`, the proposal builds on all earlier proposals instead of only the published documents.
   */
  | { readonly do: 'rotate'; readonly role: MetadataRole; readonly adds: boolean; readonly after: boolean }
  | { readonly do: 'renew'; readonly role: Renewed; readonly after: boolean }
  /** Publishes the newest `count` proposals, in the order in which they were written or in reverse. */
  | { readonly do: 'publish'; readonly count: number; readonly reversed: boolean; readonly joined: boolean }
  /** A peer signs a new snapshot and timestamp, if they are due. */
  | { readonly do: 'join' }
  /** The peer that was offline exchanges documents with the others. */
  | { readonly do: 'meet' }
  /** Replays every document that ever existed, as a peer might after a long time offline. */
  | { readonly do: 'offer' }

const steps: fc.Arbitrary<readonly Step[]> = fc.array(
  fc.oneof(
    fc.record({
      do: fc.constant('rotate' as const),
      role: fc.constantFrom(...metadataRoles),
      adds: fc.boolean(),
      after: fc.boolean()
    }),
    fc.record({ do: fc.constant('renew' as const), role: fc.constantFrom(...renewed), after: fc.boolean() }),
    fc.record({
      do: fc.constant('publish' as const),
      count: fc.integer({ min: 1, max: 4 }),
      reversed: fc.boolean(),
      joined: fc.boolean()
    }),
    fc.constant({ do: 'join' as const }),
    fc.constant({ do: 'meet' as const }),
    fc.constant({ do: 'offer' as const })
  ),
  { minLength: 4, maxLength: 24 }
)

const serial = '0f'.repeat(16)
let begun: TrustState
let founders: readonly Signer[]
/** Documents from an earlier time, when admission was open and version 2 was not halted. */
let past: readonly Uint8Array[]

beforeAll(async () => {
  const net = await createTestNetwork({ root: 2, targets: 3, halt: 2, admission: 2 })
  founders = metadataRoles.flatMap(role => net.keystore.keysFor(role))
  const two = nextDescriptor(net.state)
  const { delegations } = net.state.targets!.signed as never
  const targets = [0, 1].map(i => net.key('targets', i))
  begun = applyDocuments(net.state, [
    await signTargets(2, [net.created.descriptor, two], targets, undefined, delegations),
    two
  ])
  const resume = await signHalt(2, [createTestHaltOrder(begun, 2, { order: 'resume' })], [net.key('halt', 1)])
  past = [...Object.values(net.created.documents), resume]
  begun = applyDocuments(begun, [
    resume,
    await signHalt(3, [createTestHaltOrder(begun, 2)], [net.key('halt')]),
    await signAdmission(2, [net.key('admission')], [[revokedSerialsTargetPath, { format: 1, serials: [serial] }]])
  ])
})

/** A test network: two of its peers, its key holders, and every key that they have ever had. */
class Simulation {
  /** The peer at which proposals are written and published. */
  here = begun
  /** A peer that is sometimes offline. */
  away = begun
  readonly #keys = new Map(founders.map(each => [each.key.keyId, each]))
  readonly #written: Proposal[] = []
  readonly #published = new Set([...past, ...listDocumentsToStore(begun).map(each => each.bytes)])

  async take(step: Step): Promise<void> {
    switch (step.do) {
      case 'rotate':
        return this.write(step.after, trusted => this.#rotation(trusted, step))
      case 'renew':
        return this.write(step.after, trusted => renewal(trusted, step.role))
      case 'publish': {
        const chosen = this.#written.slice(-step.count)
        return this.publish(step.reversed ? chosen.reverse() : chosen, step.joined)
      }
      case 'join':
        return this.join()
      case 'meet':
        this.away = applyDocuments(this.away, listDocumentsPeerLacks(this.here, summariseTrustHeads(this.away), nowMs))
        return
      case 'offer':
        for (const { bytes } of listDocumentsToStore(this.here)) this.#published.add(bytes)
        this.here = applyDocuments(this.here, [...this.#published])
    }
  }

  async publish(chosen: readonly Proposal[], joined: boolean): Promise<void> {
    const { state, documents } = await buildPublishableDocuments(chosen, this.here, undefined, nowMs)
    for (const document of documents) this.#published.add(document)
    this.here = state
    if (joined) await this.join()
  }

  async join(): Promise<void> {
    const { documents } = await refreshTimestamp(this.here, this.#onlineKeys(), nowMs)
    this.here = applyDocuments(this.here, documents)
  }

  /** Writes a proposal and signs it with every key that is allowed to sign it. */
  async write(after: boolean, make: (trusted: TrustState) => Proposal): Promise<void> {
    const trusted = after
      ? (await buildPublishableDocuments(this.#written, this.here, undefined, nowMs)).state
      : this.here
    let proposal = make(trusted)
    for (const keyId of listAuthorizedKeyIds(proposal, trusted)) {
      const signer = this.#keys.get(keyId)!
      proposal = await signProposal(proposal, { trusted, signer, ledger: memoryLedger(), nowMs })
    }
    this.#written.push(proposal)
  }

  /** Writes, signs and publishes a proposal on top of the trusted documents. */
  async writeAndPublish(make: (trusted: TrustState) => Proposal): Promise<void> {
    await this.write(false, make)
    await this.publish(this.#written.slice(-1), true)
  }

  #rotation(trusted: TrustState, { role, adds }: Step & { do: 'rotate' }): Proposal {
    const fresh = createKeyPair()
    this.#keys.set(fresh.key.keyId, fresh)
    const held = authorizedKeyIds(trusted, role)
    const remove = adds && held.length > 1 ? [] : held.slice(0, 1)
    const roles = { [role]: { add: adds || held.length === 1 ? [fresh.key] : [], remove } }
    const init = { trusted, nowMs }
    return role === 'halt' || role === 'admission'
      ? createProposal('targets', { roles }, init)
      : createProposal('root', { roles, decisions: [] }, init)
  }

  #onlineKeys(): OnlineKeys {
    const keyOf = (role: 'snapshot' | 'timestamp') => this.#keys.get(authorizedKeyIds(this.here, role).at(-1)!)!
    return { snapshot: keyOf('snapshot'), timestamp: keyOf('timestamp') }
  }
}

function renewal(trusted: TrustState, role: Renewed): Proposal {
  const init = { trusted, nowMs }
  switch (role) {
    case 'root':
      return createProposal('root', { roles: {}, decisions: [] }, init)
    case 'targets':
      return createProposal('targets', { roles: {} }, init)
    case 'halt':
      return createProposal('halt', { orders: [] }, init)
    case 'admission':
      return createProposal('admission', {}, init)
  }
}

/** Checks what must hold after any mistake: a peer with this trust state refuses version 2, and refuses peers without a certificate. */
function expectShut(state: TrustState): void {
  const isHalted = effectiveHaltOrders(state).get(2)?.order === 'halt'
  const isFresh = trustFreshUntilMs(state) > nowMs
  expect(isHalted || !isFresh, 'version 2 may start').toBe(true)
  if (isFresh) expect(effectiveAdmissionRules(state).revoked).toContain(serial)
}

/** Returns whether an action succeeded. An `InstarError` is an expected failure; any other error is rethrown. */
async function tolerant(action: Promise<void>): Promise<boolean> {
  try {
    await action
    return true
  } catch (thrown) {
    if (thrown instanceof InstarError) return false
    throw thrown
  }
}

describe('rotations and renewals, written and published in any order', () => {
  it('never lift a halt or admit a peer without a certificate, and the network can always continue', async () => {
    let published = 0
    await fc.assert(
      fc.property(steps, async sequence => {
        const simulation = new Simulation()
        for (const step of sequence) {
          const before = simulation.here
          if ((await tolerant(simulation.take(step))) && step.do === 'publish' && simulation.here !== before)
            published++
          const newcomer = applyDocuments(
            createEmptyTrustState(begun.network),
            listDocumentsPeerLacks(simulation.here, summariseTrustHeads(createEmptyTrustState(begun.network)), nowMs)
          )
          for (const state of [simulation.here, simulation.away, newcomer]) expectShut(state)
          // Every peer that received the halt must report it from then on.
          for (const state of [simulation.here, simulation.away])
            expect(effectiveHaltOrders(state).get(2)?.order).toBe('halt')
        }
        for (const role of ['targets', 'halt', 'admission'] as const) {
          if (simulation.here[role] === undefined) await simulation.writeAndPublish(trusted => renewal(trusted, role))
        }
        await simulation.join()
        await simulation.take({ do: 'meet' })
        const restored = restoreTrustState(
          begun.network,
          listDocumentsToStore(simulation.here).map(each => each.bytes)
        )
        for (const state of [simulation.here, simulation.away, restored]) {
          expect(trustFreshUntilMs(state)).toBeGreaterThan(nowMs)
          expect(listTrustedUpgrades(state)).toHaveLength(2)
          expectShut(state)
        }
        await simulation.writeAndPublish(trusted => {
          const order = createHaltOrder(trusted, { version: 2, order: 'resume', reason: 'it is well', nowMs })
          return createProposal('halt', { orders: [order] }, { trusted, nowMs })
        })
        await simulation.writeAndPublish(trusted =>
          createProposal('admission', { revoke: ['0c'.repeat(16)] }, { trusted, nowMs })
        )
        expect(effectiveHaltOrders(simulation.here).get(2)?.order).toBe('resume')
        expect(effectiveAdmissionRules(simulation.here).revoked).toContain('0c'.repeat(16))
      }),
      { numRuns: propertyRuns(40) }
    )
    // Check that the random steps actually published some proposals.
    expect(published).toBeGreaterThan(propertyRuns(40) / 2)
  })
})
