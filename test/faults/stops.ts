// Shared set-up and helpers for the tests of halted and superseded versions.

import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import { createClassLedgerCallers, type LedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { startSteadyLoad, type SteadyLoad } from './keep-adding.js'
import { planFault } from './planned-fault.js'
import { hasUpgraded, isServing, phaseOf } from './recover.js'
import { saveDataTemplate } from './template.js'

export const waitTimeoutMs = 120_000

const repair = {
  modules: [fixtureModule('ledger/v3')],
  supersedes: 2,
  from: { 1: fixtureModule('ledger/v3-from-1') },
  stable: '0s',
  retireAfter: '1h'
} as const

/** Maps the phase in which version 2 is halted to the phase that it must have afterwards. */
export const phasesAfterHalt = {
  rehearsing: /^halted$/,
  introducing: /^halted$/,
  probation: /^halted$/,
  // In this phase, the peer already serves version 2, and a halt does not change that.
  waiting: /^waiting$/,
  preparing: /^(waiting|rolledBack)$/,
  // The test pauses the peer process but not the host, so the upgrade may finish before the halt arrives. If so, the peer rolls back
  // immediately.
  draining: /^(waiting|rolledBack)$/,
  transforming: /^(waiting|rolledBack)$/,
  activating: /^(waiting|rolledBack)$/,
  trial: /^rolledBack$/,
  rollingBack: /^rolledBack$/,
  committed: /^committed$/
} as const
export type HaltablePhase = keyof typeof phasesAfterHalt

export async function instar(args: readonly string[]): Promise<void> {
  const { code, out, err } = await runInstar(args)
  expect(code, `${args.join(' ')}: ${err}${out}`).toBe(0)
}

/** The background callers from the most recent call of `startCalling`. */
export let load: SteadyLoad

export function startCalling(at: LocalPeer, callers: LedgerCallers): void {
  load = startSteadyLoad(at, callers)
}

export let network: LocalNetwork
export let peer: LocalPeer
let startAgain: Awaited<ReturnType<typeof saveDataTemplate>>
let known: LedgerCallers
/** A copy of the signer's folder. The test restores it together with the peer, because the signer records its halts there. */
let keys: string
let version2: string
export let version3: string

/** Starts one peer for all tests of a suite, and builds version 2 and its repair. */
export function useRepairedLedger(): void {
  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
    peer = network.addPeer('peer')
    await peer.start({ timing: { retryMinMs: 200, retryMaxMs: 1000 } })
    await peer.until('serves', isServing)
    known = createClassLedgerCallers()
    for (let i = 0; i < 10; i++) await known.add(peer)
    startAgain = await saveDataTemplate(peer)
    await startAgain()
    await peer.until('serves', isServing)
    version2 = await network.buildUpgrade(peer, {
      modules: [fixtureModule('ledger/v2-back')],
      back: 'transform',
      // With a probation time of zero, the peer would skip the phase `probation`, and no test could halt it there.
      probation: '500ms',
      // The trial is long enough for one test to trigger a rollback, and short enough for another test to wait for the commit.
      stable: '8s',
      retireAfter: '1h'
    })
    await peer.control.hold('all')
    await network.publish(peer, version2)
    await peer.until('knows version 2', status => status.newest === 2)
    version3 = await network.buildUpgrade(peer, { ...repair, back: 'none' })
    keys = `${network.keysDirectory}.template`
    await cp(network.keysDirectory, keys, { recursive: true })
  })
  afterEach(() => load.stop())
  afterAll(() => network.stop())
}

const publishOrder = (word: 'halt' | 'resume'): Promise<void> =>
  instar([
    ...[word, '2', '--reason', 'it loses lines', '--yes', '--keys', network.keysDirectory],
    ...['--data', peer.dataDirectory, '-o', join(network.directory, `${word}.json`), '--wait', '0s']
  ])

/** Publishes version 2, and pauses its upgrade in this phase until the peer receives another document. Calls continue meanwhile. */
export async function pauseUpgradeInPhase(phase: HaltablePhase): Promise<LedgerCallers> {
  const held = planFault(peer, `hold:${phase}@2`)
  // Any new trust document ends the injected pause. Version 2's own documents arrive before the pause begins, so they do not end it.
  await startAgain(held.options)
  await rm(network.keysDirectory, { recursive: true })
  await cp(keys, network.keysDirectory, { recursive: true })
  await peer.until('serves', isServing)
  const callers = known.copy()
  startCalling(peer, callers)
  await network.publish(peer, version2)
  if (phase === 'rollingBack') {
    await peer.until('is on trial', status => phaseOf(status) === 'trial')
    await peer.control.rollBack(2)
  }
  await held.within(waitTimeoutMs)
  expect(phaseOf(await peer.status())).toBe(phase)
  return callers
}

/** Halts version 2 in this phase. Asserts that the version ends up in the expected phase, and that the upgrade continues after a resume. */
export async function testHaltInPhase(phase: HaltablePhase): Promise<void> {
  const callers = await pauseUpgradeInPhase(phase)
  await publishOrder('halt')
  const status = await peer.until(
    'stands',
    each => phasesAfterHalt[phase].test(phaseOf(each) ?? '') && isServing(each),
    waitTimeoutMs
  )
  expect(status.running.version).toBe(phase === 'committed' ? 2 : 1)
  await load.check(phase)
  startCalling(peer, callers)
  await publishOrder('resume')
  // A rollback by the operator also puts a local hold on the version. The signed resume order does not lift that hold, so resume locally too.
  if (phase === 'rollingBack') await peer.control.resume(2)
  await peer.until('goes to version 2', hasUpgraded, waitTimeoutMs)
  await load.check(phase)
}
