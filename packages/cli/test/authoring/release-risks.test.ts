import type { ClassUpgrade, Descriptor } from '@instar/formats'
import { expect, it } from 'vitest'
import { asPatch, classUpgrade, createVersionLog, descriptor } from '../../../formats/test/descriptors.js'
import { listReleaseRisks } from '../../src/authoring/release-risks.js'

const log = createVersionLog(2)
const release = (upgrade: Partial<ClassUpgrade>, more?: Partial<Descriptor>) =>
  descriptor(log, { classes: [classUpgrade(3, { ...asPatch, back: 'exact', ...upgrade })], ...more })

it('finds no risk in a patch', () => {
  expect(listReleaseRisks(release({}))).toEqual([])
})

const { createdAt } = release({})
const notAfter = new Date(Date.parse(createdAt) + 90 * 86_400_000).toISOString()
const program = { files: {}, run: ['./shop', '--port', '{port}'], config: [], migrate: ['./convert'] }
const { schedule } = classUpgrade(3)

it.each<[string, Partial<ClassUpgrade>, Partial<Descriptor>?]>([
  ['No peer can roll back from version 3', { back: 'none' }],
  ['The upgrade deletes data in comments', { drops: ['comments'] }],
  ['a peer refuses callers of version 2 and older ones', { compatible: false }],
  ['Peers stop serving version 2 after 90 d, even if callers still use it', { retirement: { quietMs: 1, notAfter } }],
  [
    'Accepted harm (group:north): No peer has it.',
    {},
    { notes: 'Faster.\n\nAccepted harm (group:north): No peer has it.' }
  ],
  ['This release replaces version 2', {}, { supersedes: [2] }],
  ['A peer that has committed version 2 gets no upgrade', {}, { supersedes: [2], withoutUpgradeFrom: [2] }],
  ['Each peer runs the program `./shop --port {port}`', { program }],
  ['Each peer first converts its data with `./convert`', { program }],
  ['Each peer also runs `./seed` on its data', { program: { ...program, onUpgrade: ['./seed'] } }],
  ['A peer runs `./repair` after it has restored', { program: { ...program, afterRestore: ['./repair'] } }],
  ['outside the sandbox', {}, { classes: [], instar: { release: '0.7.0', files: {}, schedule, stableMs: 1 } }],
  ['The health checks are off', { health: { off: true } }]
])('always says: %s', (words, upgrade, more) => {
  expect(listReleaseRisks(release(upgrade, more)).join('\n')).toContain(words)
})

it('names an older version that peers stop serving', () => {
  const { oldClass = '' } = asPatch
  const peer = { peer: 'a', class: oldClass, running: 2, will: 'upgrade', blockers: [] } as const
  const peers = [{ ...peer, servesBefore: [1, 3], servesAfter: [2, 3] }] as const
  expect(listReleaseRisks(release({}), { peers })).toEqual(['After its upgrade, a peer refuses callers of version 1.'])
})
