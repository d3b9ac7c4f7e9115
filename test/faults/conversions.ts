// The three kinds of background work in a conversion in place (§8), and a peer that is ready to begin each of them.

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { NotebookCallers } from '../fixtures/notebook/callers.js'
import { hasUpgraded, isServing, phaseOf, type StatusCondition } from './recover.js'
import { rehearsalTimeoutMs, startConditions } from './stage.js'
import { copyExactly } from './template.js'

export const conversionWorkNames = ['pass', 'sweep', 'revert'] as const
export type ConversionWorkName = (typeof conversionWorkNames)[number]

interface ConversionWork {
  /** The version that the peer runs during the work. */
  readonly during: 1 | 2
  /** The version whose contract the peer has after the work. */
  readonly after: 1 | 2
  readonly isReady: StatusCondition
  readonly begin: (peer: LocalPeer, network: LocalNetwork) => Promise<unknown>
  readonly isRunning: StatusCondition
  readonly isDone: StatusCondition
}

/** Whether the status shows a conversion in this phase. */
function isConversionIn(phase: string): StatusCondition {
  return ({ host }) => host.conversions?.some(each => each.phase === phase) === true
}

const hasNoConversion: StatusCondition = status => isServing(status) && status.host.conversions === undefined

export const conversionWorks: Readonly<Record<ConversionWorkName, ConversionWork>> = {
  // The host has restarted since the rehearsal, so its pass checks all entries.
  pass: {
    during: 1,
    after: 2,
    isReady: startConditions.waiting,
    begin: peer => peer.control.approve(2),
    isRunning: ({ versions }) => versions.some(each => each.phase === 'preparing' && (each.progress?.done ?? 0) > 0),
    isDone: status => hasUpgraded(status) && phaseOf(status) === 'committed' && isConversionIn('retained')(status)
  },
  sweep: {
    during: 2,
    after: 2,
    isReady: isConversionIn('retained'),
    async begin(peer) {
      await peer.control.changePolicy({ set: { oldStates: { keepMs: 0, bytesMax: 0 } } })
      await peer.control.collectGarbage({ dryRun: false })
    },
    isRunning: isConversionIn('sweeping'),
    isDone: hasNoConversion
  },
  revert: {
    during: 2,
    after: 1,
    isReady: hasNoConversion,
    async begin(peer, { directory, keysDirectory }) {
      const line = 'revert --yes --no-wait --probation 0s --stable 0s'
      const env = { INSTAR_DATA: peer.dataDirectory, INSTAR_KEYS: keysDirectory }
      const { code, out, err } = await runCliCaptured(line.split(' '), { cwd: directory, env })
      expect(code, `${line}\n${out}${err}`).toBe(0)
    },
    isRunning: isConversionIn('reverting'),
    isDone: status => status.running.version === 3 && phaseOf(status, 3) === 'committed' && hasNoConversion(status)
  }
}

/** A stopped peer that can be reset to the moment before each work. */
export interface ConvertingPeer {
  readonly network: LocalNetwork
  readonly peer: LocalPeer
  /** Fills the empty data directory, and returns callers that know its notes. */
  reset(work: ConversionWorkName): Promise<NotebookCallers>
}

/** Takes a peer through an upgrade and its sweep, and saves its files before each work. */
export async function createConvertingPeer(): Promise<ConvertingPeer> {
  const network = await createLocalNetwork({ classes: [fixtureModule('notebook/v1')], durability: 'disk' })
  const peer = network.addPeer('peer')
  const callers = new NotebookCallers()
  const saved = new Map<ConversionWorkName, NotebookCallers>()
  const templateOf = (name: string): string => join(network.directory, `before-${name}`)
  const save = async (name: ConversionWorkName): Promise<void> => {
    await peer.stop()
    copyExactly(peer.dataDirectory, templateOf(name))
    saved.set(name, callers.copy())
  }
  const runWithoutFault = async (name: ConversionWorkName): Promise<void> => {
    const { during, isReady, begin, isDone } = conversionWorks[name]
    await peer.start()
    await peer.until(`is ready for the ${name}`, isReady)
    await callers.check(peer, during, `before the ${name}`)
    await begin(peer, network)
    await peer.until(`finishes the ${name}`, isDone)
  }

  try {
    await peer.start({ timing: { retryMinMs: 200, retryMaxMs: 1000, upgradeAttemptsMax: 5 } })
    await peer.until('serves', isServing)
    await callers.fill(peer, 1)
    const upgrade = { modules: [fixtureModule('notebook/v2')], schedule: 'manual', stable: '0s', retireAfter: '1h' }
    await network.upgrade(peer, upgrade)
    await peer.until('waits for its operator', startConditions.waiting, rehearsalTimeoutMs)
    await save('pass')
    await runWithoutFault('pass')
    await callers.fill(peer, 2)
    await save('sweep')
    await runWithoutFault('sweep')
    await save('revert')
    copyExactly(network.keysDirectory, templateOf('keys'))
    await rm(peer.dataDirectory, { recursive: true })
  } catch (thrown) {
    await network.stop()
    throw thrown
  }

  return {
    network,
    peer,
    async reset(name) {
      // The author's keystore must forget the revert of an earlier case.
      await rm(network.keysDirectory, { recursive: true })
      copyExactly(templateOf('keys'), network.keysDirectory)
      copyExactly(templateOf(name), peer.dataDirectory)
      return saved.get(name)!.copy()
    }
  }
}
