import { sha256Hex, type Descriptor } from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { expect, it } from 'vitest'
import { classUpgrade, versions } from '../../core/test/descriptors.js'
import { obstacleOf } from '../src/roll-out/obstacle.js'
import { assertPublishable, neededUpdates } from '../src/roll-out/older-members.js'

type Shape = Partial<Descriptor>
const logOf = (...later: Shape[]) => versions(later.length + 1, version => later[version - 2] ?? {})
const needs = (release: string): Shape => ({ runtime: `>=${release}` })
const update = (release: string): Shape => ({
  classes: [],
  instar: { release, files: { 'linux-x64': sha256Hex(release) }, schedule: classUpgrade(2).schedule, stableMs: 0 }
})
const member = (instar: string, peer = 'ada') => ({ peer, running: 1, instar, selfUpdate: true as const })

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

/** Returns the status of a peer that has committed version 3, and whose only neighbour runs 0.2.0. */
function statusWith(own: object, other: object = {}): PeerStatus {
  const progress = { class: 'Counter', floor: 1, versions: [], admitted: true, reachable: true }
  const self = { ...progress, ...member('0.3.0', 'ben'), joined: true, running: { version: 3 }, floor: 3, host: {} }
  const peers = [{ ...progress, ...member('0.2.0'), ...other }]
  return { ...self, trust: { halts: [], forks: [] }, peers, ...own } as unknown as PeerStatus
}

const behindUpdate = logOf(update('0.3.0'), needs('0.3.0'))

it('refuses a version that would hide all updates from a member that takes them, even from a silent one', () => {
  const publish = (other: object) => () => assertPublishable(logOf(needs('0.3.0')), statusWith({}, other), {})
  expect(publish({ reachable: false })).toThrow(/Nothing was published.*ada.*BEFORE/)
  expect(publish({ selfUpdate: undefined })).not.toThrow()
  expect(() => assertPublishable(behindUpdate, statusWith({}), {})).not.toThrow()
})

it('says how to go on without such a member, and does not wait for one that is gone or revoked', () => {
  const publish = (other: object) => () => assertPublishable(logOf(needs('0.3.0')), statusWith({}, other), {})
  expect(publish({})).toThrow(/instar member gone.*instar member revoke/)
  expect(publish({ admitted: false })).not.toThrow()
})

it.each(['0.2.0', '0.0.1', 'nonsense'])(
  'lets no member block a repair by claiming to keep up with Instar %s',
  instar => {
    const log = logOf(needs('0.3.0'), needs('0.3.0'), { ...needs('0.3.0'), supersedes: [3] })
    expect(() => assertPublishable(log, statusWith({}, { instar, running: 3 }), {})).not.toThrow()
  }
)

it('refuses a version that no peer would store', () => {
  expect(() => assertPublishable(behindUpdate, statusWith({ instar: '0.2.0' }), {})).toThrow('this peer does not run')
  const visiting = statusWith({ joined: false })
  expect(() => assertPublishable(behindUpdate, visiting, { isVisitor: true })).toThrow('no member runs')
  const withOutline = statusWith({ joined: false }, { instar: '0.3.0' })
  expect(() => assertPublishable(logOf(needs('0.4.0')), withOutline, { isVisitor: true })).toThrow('no member runs')
})

it('refuses a version before it is signed, while the peer may return to a release that cannot read it', () => {
  const publish = (previousInstar: string) => () => assertPublishable(behindUpdate, statusWith({ previousInstar }), {})
  expect(publish('0.2.0')).toThrow('still on trial')
  expect(publish('0.3.0')).not.toThrow()
})

it('stops following a roll-out for a member of 0.2.0, unless that member is installing its update', () => {
  const obstacleWith = (other: object) => obstacleOf(behindUpdate, statusWith({}, other))
  expect(obstacleWith({ selfUpdate: undefined })).toMatchObject({ peer: 'ada', patience: 0 })
  expect(obstacleWith({})?.next).toContain('The update in version 2')
  expect(obstacleWith({ versions: [{ version: 2, phase: 'activating' }] })).toBeUndefined()
})
