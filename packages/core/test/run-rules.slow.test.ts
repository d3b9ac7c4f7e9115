import { expect, it } from 'vitest'
import { step } from '../src/index.js'
import { runLifecycleRules, type LifecycleRule } from '../src/lifecycle/run-rules.js'
import { createStepContext, setPhase } from '../src/state/step-context.js'
import { classUpgrade, createVersionLog, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation } from './simulation.js'

function waitingTurn() {
  const [simulation, peer] = simulateOnePeer(2, undefined, true)
  simulation.run(() => phaseOf(peer, 2) === 'waiting')
  return createStepContext(peer.state, peer.now)
}

it('runs each rule once if none changes anything, and starts again after a change', () => {
  const turn = waitingTurn()
  const ran: string[] = []
  const rules: LifecycleRule[] = [() => ran.push('first'), () => setPhase(turn, 2, 'waiting'), () => ran.push('last')]
  expect(runLifecycleRules(turn, () => rules)).toBe(true)
  expect(ran.splice(0)).toEqual(['first', 'last'])
  setPhase(turn, 2, 'introduced')
  expect(runLifecycleRules(turn, () => rules)).toBe(true)
  expect(ran).toEqual(['first', 'first', 'last'])
})

it('still runs the later rules if two rules undo each other, and goes on after a pause', () => {
  const turn = waitingTurn()
  const rules: LifecycleRule[] = [
    () => setPhase(turn, 2, 'waiting'),
    () => setPhase(turn, 2, 'probation'),
    () => turn.effects.push({ effect: 'forgetPeers', peers: [] })
  ]
  expect(runLifecycleRules(turn, () => rules)).toBe(false)
  expect(turn.effects).toHaveLength(1)
  expect(turn.wakeMonoMs).toBe(turn.now.monoMs + turn.state.config.timing.retryMinMs)
})

it.each([classUpgrade, twinUpgrade])('leaves nothing for a second step, and announces at most once (%#)', upgrade => {
  const simulation = new Simulation({ peers: 3, seed: 1 })
  const members = simulation.peers.map(each => each.id).sort()
  for (const peer of simulation.peers) {
    peer.disk.groups = [{ group: 'all', members, limit: 1 }]
    peer.input = fact => {
      if (!peer.isUp) return
      const { effects } = step(peer.state, { ...fact, now: peer.now })
      expect(effects.filter(({ effect }) => effect === 'announce').length).toBeLessThan(2)
      const again = step(peer.state, { fact: 'tick', now: peer.now }).effects
      // After a new request for a slot, the next step announces which members have not answered.
      expect(again.filter(({ effect }) => effect !== 'wake' && effect !== 'announce')).toEqual([])
      for (const effect of [...effects, ...again]) peer.act(effect)
    }
    peer.boot()
  }
  for (const { descriptor } of createVersionLog(4, version => ({ classes: [upgrade(version)] })))
    simulation.publish(descriptor)
  simulation.run(() => simulation.peers.every(peer => peer.isSettledAt(4)))
})
