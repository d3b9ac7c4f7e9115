import { computeRollOutPosition, type Phase, type RemotePeerAttributes } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { inWaves } from '../src/strategies/waves.js'
import { localPeer, otherPeer, runSchedule } from './facts.js'

describe('among 1,000 peers', () => {
  /** Returns the sizes of the waves. Each peer runs only the schedule, because a thousand cores would exchange millions of messages. */
  function sizesOfWaves(end: Phase): number[] {
    let peers: RemotePeerAttributes[] = Array.from({ length: 1000 }, (_, i) =>
      otherPeer(`${1000 + i}`, 'waiting', { place: computeRollOutPosition(`${i}`, '') })
    )
    const mayGo = ({ peer, place, phase }: RemotePeerAttributes): boolean =>
      phase === 'waiting' &&
      runSchedule(
        inWaves([{ type: 'waves' }]),
        localPeer(peer, { place, freeSinceMs: 0 }),
        peers.filter(each => each.peer !== peer)
      ).decision === 'upgrade'
    const sizes = []
    for (let wave = peers.filter(mayGo); wave.length > 0; wave = peers.filter(mayGo)) {
      sizes.push(wave.length)
      peers = peers.map(each => (wave.includes(each) ? { ...each, phase: end } : each))
    }
    return sizes
  }

  it('a good version takes eleven waves', () => {
    expect(sizesOfWaves('committed')).toEqual([1, 2, 4, 8, 16, 32, 64, 128, 250, 250, 245])
  })

  it('a bad version runs at one peer', () => {
    expect(sizesOfWaves('rolledBack')).toEqual([1])
  })
})
