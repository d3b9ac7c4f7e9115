import { sha256Hex, type Descriptor } from '@instar/core'
import { expect, it } from 'vitest'
import { classUpgrade, versions } from '../../../core/test/descriptors.js'
import { neededUpdates, newRequirements } from '../../src/authoring/requirements.js'

type Shape = Partial<Descriptor>
const logOf = (...later: Shape[]) => versions(later.length + 1, version => later[version - 2] ?? {})
const needs = (release: string): Shape => ({ runtime: `>=${release}` })
const update = (release: string): Shape => ({
  classes: [],
  instar: { release, files: { 'linux-x64': sha256Hex(release) }, schedule: classUpgrade(2).schedule, stableMs: 0 }
})
const member = (instar: string, peer = 'ada') => ({ peer, running: 1, instar, selfUpdate: {} })

it.each<[string, string, Shape[], string]>([
  ['0.2.0', 'without an update', [needs('0.3.0')], 'instar release --instar <archive> BEFORE'],
  ['0.2.0', 'with an earlier update', [update('0.3.0'), needs('0.3.0')], 'The update in version 2'],
  ['0.2.0', 'with an update behind the version', [needs('0.3.0'), update('0.3.0')], 'by hand'],
  ['0.2.0', 'behind a superseded version', [needs('0.3.0'), { supersedes: [2] }], 'by hand'],
  ['0.3.0', 'without an update', [needs('0.4.0')], 'Publish it with instar release --instar'],
  ['0.3.0', 'with an update behind the version', [needs('0.4.0'), update('0.4.0')], 'The update in version 3'],
  ['0.3.0', 'with too old an update', [update('0.3.1'), needs('0.4.0')], 'Publish it']
])('names a member of Instar %s %s, and its remedy', (instar, _, later, remedy) => {
  const lines = neededUpdates(logOf(...later), [member(instar), member('0.4.0', 'ben')], [])
  expect(lines).toEqual([expect.stringContaining(remedy)])
  expect(lines[0]).toMatch(/first at \S*ada:/)
})

it('counts on no halted update, and on no member that has not opted in', () => {
  const log = logOf(update('0.3.0'), needs('0.3.0'))
  expect(neededUpdates(log, [member('0.2.0')], [2])[0]).toContain('BEFORE')
  expect(neededUpdates(log, [{ ...member('0.2.0'), selfUpdate: undefined }], [])[0]).toContain('selfUpdate is not set')
})

it('names no member that can skip the version', () => {
  expect(neededUpdates(logOf(needs('0.4.0'), { supersedes: [2] }), [member('0.3.0')], [])).toEqual([])
})

it('lists a release of Instar as a new requirement only once', () => {
  const log = logOf(needs('0.3.0'), {}, needs('0.3.0'))
  expect(log.slice(1).map(each => newRequirements(log, each.descriptor))).toEqual([['Instar >=0.3.0'], [], []])
})
