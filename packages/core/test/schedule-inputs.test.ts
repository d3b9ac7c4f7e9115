import { expect, it } from 'vitest'
import type { Announcement, Phase } from '@instar/formats'
import type { Effect } from '../src/index.js'
import { buildScheduleInputs } from '../src/lifecycle/schedule/schedule-inputs.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { Simulation } from './simulation.js'

/** Creates a peer that has received version 2, with helpers for inspecting its schedule's inputs. */
function peerWithInputs() {
  const simulation = new Simulation({ peers: 1, seed: 1 })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2)) simulation.publish(descriptor)
  simulation.run(() => peer.state.log.length === 2 && peer.state.versions.has(2))
  const know = (name: string, phase: Phase, over: Partial<Announcement> = {}, admission = certifiedAdmission): void =>
    receiveAnnouncement(peer, { ...createAnnouncement(peer, name, 2, phase), ...over }, admission)
  const inputs = (strategy: Extract<Effect, { effect: 'evaluateSchedule' }>['schedule']['strategy']) =>
    buildScheduleInputs(
      peer.state,
      peer.state.versions.get(2)!,
      classUpgrade(2, { schedule: { strategy, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 } }),
      { wallMs: simulation.wallMs(), monoMs: simulation.nowMs }
    )
  return { peer, know, inputs }
}

it('groups peers with equal properties in one row, and names the first three', () => {
  const { know, inputs } = peerWithInputs()
  for (let i = 0; i < 40; i++) know(`eu ${i}`, 'introduced', { labels: { region: 'eu' } })
  for (let i = 0; i < 40; i++) know(`us ${i}`, 'committed', { labels: { region: 'us' }, load: 30 })
  know('stranger', 'committed', {}, { by: 'nothing', code: 'NoCertificate', reason: 'no certificate' })
  const { counts, members } = inputs({ type: 'eager' })
  expect(members).toEqual([])
  expect(counts.reduce((sum, { count }) => sum + count, 0)).toBe(80)
  expect(counts.length).toBeLessThan(31)
  for (const { count, named, labels, phase } of counts) {
    expect(named).toHaveLength(Math.min(count, 3))
    expect(phase).toBe(labels['region'] === 'eu' ? 'introduced' : 'committed')
  }
})

it('lists all peers of the class for a strategy that needs them', () => {
  const { know, inputs } = peerWithInputs()
  for (let i = 0; i < 5; i++) know(`${i}`, 'introduced')
  const { counts, members, isWholeClass } = inputs({ type: 'rolling', maxUnavailable: 1 })
  expect([counts.length, members.length, isWholeClass]).toEqual([0, 5, true])
  expect(members.map(each => each.peer)).toEqual(members.map(each => each.peer).toSorted())
})

it('puts exactly one peer first in the order', () => {
  const { know, inputs } = peerWithInputs()
  for (let i = 0; i < 5; i++) know(`${i}`, 'introduced')
  const { self, members } = inputs({ type: 'rolling', maxUnavailable: 1 })
  expect([self, ...members].filter(({ place }) => place === 0)).toHaveLength(1)
})
