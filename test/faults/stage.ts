import type { Timing } from '@instar/formats'
import { createLocalNetwork, type LocalNetwork, type LocalPeer, type LocalPeerStartOptions } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import type { LedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { isServing, phaseOf, type StatusCondition } from './recover.js'
import { serviceOf } from './services.js'
import { saveDataTemplate } from './template.js'

/** The state that a peer must be in before a test case injects its fault. */
export interface FaultSetup {
  readonly module: string
  readonly back?: 'copy' | 'transform'
  readonly stable: string
  readonly probation?: string
  /** The health policy, in the format of the command line. */
  readonly health?: string
  readonly timing?: Partial<Timing>
  readonly from: 'version 1' | 'waiting' | 'trial' | 'committed'
}

/** How many ledger lines the setup writes at version 1. If the setup upgrades the peer, it writes the same number again at version 2. */
export const setupLineCount = 10

/** How long a set-up waits for a rehearsal. Rehearsals run with a low priority, so other tests can slow them down a lot. */
export const rehearsalTimeoutMs = 180_000

export const startConditions: Readonly<Record<FaultSetup['from'], StatusCondition>> = {
  'version 1': isServing,
  // Wait until the rehearsal on a copy of the state has ended. Otherwise, it would run again at every start of the peer.
  waiting: status => phaseOf(status) === 'waiting' && status.served?.[1] === 2 && !isRehearsing(status),
  trial: status => phaseOf(status) === 'trial' && isServing(status),
  committed: status => phaseOf(status) === 'committed' && isServing(status)
}

const isRehearsing = ({ versions }: PeerStatus): boolean =>
  versions.some(each => each.version === 2 && each.reason?.includes('on a copy of the state') === true)

/** A peer that can be reset to the same initial state any number of times. */
export interface PeerFixture {
  readonly network: LocalNetwork
  readonly peer: LocalPeer
  /**
   * Resets the peer to its initial state. Restarts the peer if an injected fault kills it during startup. Returns callers that know the
   * ledger's contents.
   */
  reset(options?: LocalPeerStartOptions): Promise<LedgerCallers>
  /** Publishes version 2. Call this only if the peer was set up at version 1. */
  readonly publish: () => Promise<void>
  stop(): Promise<void>
}

export async function createPeerFixture({ module, from, timing, ...upgrade }: FaultSetup): Promise<PeerFixture> {
  const service = serviceOf(module)
  const network = await createLocalNetwork({ classes: [service.first] })
  const peer = network.addPeer('peer')
  await peer.start({
    words: service.words,
    timing: { retryMinMs: 200, retryMaxMs: 1000, upgradeAttemptsMax: 5, ...timing }
  })
  await peer.until('serves', isServing)
  service.addSnapshots?.(peer)
  const known = service.createCallers()
  for (let i = 0; i < setupLineCount; i++) await known.add(peer)
  const proposal = await network.buildUpgrade(peer, {
    ...upgrade,
    modules: [fixtureModule(module)],
    schedule: 'manual',
    retireAfter: '1h'
  })
  if (from !== 'version 1') {
    await network.publish(peer, proposal)
    await peer.until('waits for its operator', startConditions.waiting, rehearsalTimeoutMs)
  }
  if (from === 'trial' || from === 'committed') {
    await peer.control.approve(2)
    await peer.until(`is ${from}`, startConditions[from])
    for (let i = 0; i < setupLineCount; i++) await known.add(peer, 2)
  }
  const startAgain = await saveDataTemplate(peer)

  return {
    network,
    peer,
    async reset(options) {
      try {
        await startAgain(options)
        await peer.until('is reset', startConditions[from])
      } catch (thrown) {
        await peer.ended()
        if (options?.faults === undefined || peer.lastEnd?.signal !== 'SIGKILL') throw thrown
        await peer.start()
        await peer.until('is reset after the fault', startConditions[from])
      }
      return known.copy()
    },
    publish: () => network.publish(peer, proposal),
    stop: () => network.stop()
  }
}
