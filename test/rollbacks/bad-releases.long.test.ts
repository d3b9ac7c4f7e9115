import { describe, expect, test } from 'vitest'
import { expectStopped, instar, network, peersExcept, release, startCallers, useNetwork } from './bad-releases.js'

// The main job must not depend on the machine's speed, so its trials can end only by failing.
const stable = '1h'

describe('a release of a class', () => {
  useNetwork('asClass')

  test('that throws on three calls in ten is rolled back, and `why` names the peer, the method and the caller', async () => {
    const stopFrontEnds = startCallers()
    await release('throws', '--stable', stable)
    const canary = await expectStopped('rolledBack', /% of its calls failed/)
    expect(await stopFrontEnds(canary)).toBeGreaterThanOrEqual(5)
    for (const peer of peersExcept(canary)) {
      const { out } = await instar(peer, 'why')
      expect(out).toContain(`peer-${network.peers.indexOf(canary) + 1}`)
    }
    expect((await instar(canary, 'why')).out).toContain('last in order called by http:(local)')
  })
})

describe('a release of a program', () => {
  useNetwork('asProgram')

  test('that answers with status 500 is rolled back', async () => {
    const stopFrontEnds = startCallers()
    await release('answers 500', '--stable', stable)
    const canary = await expectStopped('rolledBack', /100 % of its calls failed/)
    expect(await stopFrontEnds(canary)).toBeGreaterThanOrEqual(20)
  })
})
