// In these tests, the authors halt version 2 or supersede it with version 3 (§4, §15). Each test pauses the upgrade in a different phase
// until the peer has received the authors' order.
// - Version 2 must then reach the phase that the protocol prescribes.
// - No caller of version 1 may see an error.
// - Every acknowledged call must have taken effect exactly once.

import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest'
import { createCallers, type Callers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { allOrOne, runsEverything } from '../fixtures/selection.js'
import { hasUpgraded, isServing, phaseOf } from './recover.js'
import { keepAdding, type Steady } from './keep-adding.js'
import { planFault } from './planned-fault.js'
import { keepTemplate } from './template.js'

const patienceMs = 120_000

const repair = {
  modules: [fixtureModule('ledger/v3')],
  supersedes: 2,
  from: { 1: fixtureModule('ledger/v3-from-1') },
  stable: '0s',
  retireAfter: '1h'
} as const

/** Maps the phase in which version 2 is halted to the phase that it must have afterwards. */
const phases = {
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
type Phase = keyof typeof phases
const all = Object.keys(phases) as Phase[]

async function instar(words: readonly string[]): Promise<void> {
  const { code, out, err } = await runInstar(words)
  expect(code, `${words.join(' ')}: ${err}${out}`).toBe(0)
}

let load: Steady
afterEach(() => load.stop())

describe('version 2,', () => {
  let network: LocalNetwork
  let peer: LocalPeer
  let startAgain: Awaited<ReturnType<typeof keepTemplate>>
  let known: Callers
  /** A copy of the signer's folder. The test restores it together with the peer, because the signer records its halts there. */
  let keys: string
  let version2: string
  let version3: string
  let tried = 0
  let passed = 0

  beforeAll(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
    peer = network.addPeer('peer')
    await peer.start({ timing: { retryMinMs: 200, retryMaxMs: 1000 } })
    await peer.until('serves', isServing)
    known = createCallers()
    for (let i = 0; i < 10; i++) await known.add(peer)
    startAgain = await keepTemplate(peer)
    await startAgain()
    await peer.until('serves', isServing)
    version2 = await network.buildUpgrade(peer, {
      modules: [fixtureModule('ledger/v2-back')],
      back: 'transform',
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
  afterAll(async () => {
    console.log(`halts and superseding versions: ${tried} of ${2 * all.length} cells tried, ${passed} passed`)
    await network.stop()
  })

  const order = (word: 'halt' | 'resume'): Promise<void> =>
    instar([
      ...[word, '2', '--reason', 'it loses lines', '--yes', '--keys', network.keysDirectory],
      ...['--data', peer.dataDirectory, '-o', join(network.directory, `${word}.json`), '--wait', '0s']
    ])

  /** Publishes version 2, and pauses its upgrade in this phase until the peer receives another document. Calls continue meanwhile. */
  async function holdIn(phase: Phase): Promise<Callers> {
    tried++
    const held = planFault(peer, `hold:${phase}@2`)
    // Any new trust document ends the injected pause. Version 2's own documents arrive before the pause begins, so they do not end it.
    await startAgain(held.options)
    await rm(network.keysDirectory, { recursive: true })
    await cp(keys, network.keysDirectory, { recursive: true })
    await peer.until('serves', isServing)
    const callers = known.copy()
    load = keepAdding(peer, callers)
    await network.publish(peer, version2)
    if (phase === 'rollingBack') {
      await peer.until('is on trial', status => phaseOf(status) === 'trial')
      await peer.control.rollBack(2)
    }
    await held.within(patienceMs)
    expect(phaseOf(await peer.status())).toBe(phase)
    return callers
  }

  it.each(allOrOne(all, phase => phase === 'transforming'))('halted while it is %s', async phase => {
    const callers = await holdIn(phase)
    await order('halt')
    const status = await peer.until(
      'stands',
      each => phases[phase].test(phaseOf(each) ?? '') && isServing(each),
      patienceMs
    )
    expect(status.running.version).toBe(phase === 'committed' ? 2 : 1)
    await load.check(phase)
    load = keepAdding(peer, callers)
    await order('resume')
    await peer.until('goes to version 2', hasUpgraded, patienceMs)
    await load.check(phase)
    passed++
  })

  it.runIf(runsEverything).each(all)('superseded while it is %s', async phase => {
    await holdIn(phase)
    await network.publish(peer, version3)
    const status = await peer.until(
      'runs the repair',
      each => each.running.version === 3 && phaseOf(each, 3) === 'committed' && isServing(each),
      patienceMs
    )
    expect(phaseOf(status) ?? 'superseded').toMatch(/^(superseded|committed|rolledBack)$/)
    await load.check(phase)
    passed++
  })
})

describe.runIf(runsEverything)('a transform that does not end', () => {
  let network: LocalNetwork
  afterEach(() => network.stop())

  it.each(['halted', 'superseded'] as const)(
    'is stopped when its version is %s, and leaves nothing behind',
    async how => {
      network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
      const peer = network.addPeer('peer')
      await peer.start({ env: { NODE_ENV: 'planted: hangs' } })
      await peer.until('serves', isServing)
      const callers = createCallers()
      // Write only five ledger lines, so that the rehearsal succeeds: the faulty transform hangs at the seventh line.
      for (let i = 0; i < 5; i++) await callers.add(peer)
      const upgrade = { modules: [fixtureModule('ledger/v2-misbehaves')], schedule: 'manual', stable: '0s' }
      await network.upgrade(peer, { ...upgrade, retireAfter: '1h' })
      await peer.until('is rehearsed', ({ versions }) =>
        versions.some(each => each.phase === 'waiting' && each.reason?.includes('based on a rehearsal') === true)
      )
      const proposal = await network.buildUpgrade(peer, {
        modules: [fixtureModule('ledger/v3')],
        supersedes: 2,
        from: { 1: fixtureModule('ledger/v3-from-1') },
        stable: '0s',
        retireAfter: '1h'
      })
      for (let i = 0; i < 10; i++) await callers.add(peer)
      await peer.control.approve(2)
      await peer.until('transforms', status => phaseOf(status) === 'transforming')
      load = keepAdding(peer, callers)
      if (how === 'halted') {
        await instar([
          ...['halt', '2', '--reason', 'it hangs', '--yes', '--keys', network.keysDirectory],
          ...['--data', peer.dataDirectory, '-o', join(network.directory, 'halt.json'), '--wait', '0s']
        ])
        const status = await peer.until('waits', each => phaseOf(each) === 'waiting' && isServing(each), patienceMs)
        expect(status.running.version).toBe(1)
        await load.check(how)
        load = keepAdding(peer, callers)
      }
      await network.publish(peer, proposal)
      await peer.until(
        'runs the repair',
        each => each.running.version === 3 && phaseOf(each, 3) === 'committed' && isServing(each),
        patienceMs
      )
      await load.check(how)
    }
  )
})
