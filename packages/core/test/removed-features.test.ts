import { describe, expect, it } from 'vitest'
import type { ClassUpgrade, Phase } from '@instar/formats'
import { findUnrunnableVersion } from '../src/index.js'
import { findRunBlocker } from '../src/hosting/programs.js'
import { classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { Simulation } from './simulation.js'

type Fields = Partial<ClassUpgrade>

const commands = { files: { any: 'a'.repeat(64) }, run: ['./serve'], ready: '/', config: [] }
const files: Fields = { state: 'directory' }
const program: Fields = { state: 'directory', transform: 'none', program: commands }

const logOf = (history: readonly Fields[]) =>
  createVersionLog(history.length, version => ({ classes: [classUpgrade(version, history[version - 1])] }))

/** Starts a peer, publishes one version for each entry, and lets a simulated minute pass. */
function peerWith(...history: Fields[]) {
  const simulation = new Simulation({ peers: 1, seed: 1, config: () => ({ programs: { platform: 'linux-x64' } }) })
  const peer = simulation.peers[0]!
  const passMinute = (): void => {
    const untilMs = simulation.wallMs() + 60_000
    simulation.run(() => simulation.wallMs() >= untilMs)
  }
  peer.boot()
  for (const { descriptor } of logOf(history)) simulation.publish(descriptor)
  passMinute()
  return { simulation, peer, passMinute }
}

describe('a peer of this release', () => {
  it('starts no host for a class with files, and says why', () => {
    const { state } = peerWith(files).peer
    expect(state.host.plan).toBeUndefined()
    expect(findUnrunnableVersion(state)?.words).toMatch(/^Version 1 cannot run here.*files of its own.*Instar 0\.2\.0/)
  })

  it.each([
    ['a class with files of its own', {}, files],
    ['an upgrade between a class and a program', {}, program],
    ['an upgrade between a class and a program', program, {}],
    ["a transform function for a program's files", program, { ...program, transform: 'whole' }],
    ["a transform function for a program's files", program, { ...program, back: 'transform', loses: 'nothing' }]
  ] satisfies [string, Fields, Fields][])(
    'serves on before a version with %s, and takes its repair (%#)',
    (what, first, second) => {
      const { simulation, peer, passMinute } = peerWith(first, second)
      expect(peer.state.host).toMatchObject({ status: 'up', plan: { object: { version: 1 }, future: [] } })
      expect(peer.reasonOf(2)).toMatch(new RegExp(`${what}.*supersede the version`))
      expect(peer.disk.bundles).not.toContain(classUpgrade(2).bundle)

      const whole = repairDescriptor(peer.state.log, 1)
      simulation.publish({ ...whole, classes: [{ ...whole.classes[1]!, ...first }], withoutUpgradeFrom: [2] })
      passMinute()
      expect(peer.isCommittedAt(3)).toBe(true)
    }
  )
})

describe('a peer that Instar 0.2.0 has left', () => {
  /** This release cannot pass such versions, so the state comes from a history of plain classes. */
  function left(history: readonly Fields[], running: number, phase: Phase) {
    const { state } = peerWith(...history.slice(0, running).map(() => ({}))).peer
    const versions = new Map([[running, { ...state.versions.get(running)!, phase }]])
    return { ...state, log: logOf(history), versions }
  }

  it.each([
    ['runs a class with files', [{}, files], 2, 'committed'],
    ['can roll back to one', [files, {}], 2, 'trial'],
    ['rolls back from a program to a class', [{}, program], 2, 'rollingBack']
  ] as const)('refuses its version if it %s', (_, history, running, phase) => {
    expect(findRunBlocker(left(history, running, phase), running)).toContain('run this peer with that release')
  })

  it.each([
    ['has committed the upgrade of a class with files', [files, {}], 2, 'committed'],
    ['has become a program', [files, program], 2, 'committed'],
    ['tries a later release of that program', [{}, program, program], 3, 'trial']
  ] as const)('does not need that release if it %s', (_, history, running, phase) => {
    const state = left(history, running, phase)
    expect(findUnrunnableVersion(state)).toBeUndefined()
  })
})
