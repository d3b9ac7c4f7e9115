import { createPeerState, type PeerAdmission } from '@instar/core'
import { defaultPolicy, defaultTiming, type Announcement } from '@instar/formats'
import { MembershipSnapshot } from '@instar/simulator-runtime/internal'
import * as fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { certifiedAdmission, createAnnouncement, strangerAdmission } from '../../core/test/claims.js'
import { classUpgrade, createLogOfUpgrades, gatewayUpgrade } from '../../formats/test/descriptors.js'
import { MemberListWatcher } from '../src/member-watch.js'

/** Watches a network with two classes. Version 2 renames `Counter1` to `Counter2`. Certificates allow the groups `g` and `h`. */
function watchAs(own: PeerAdmission) {
  const state = createPeerState({
    peer: 'self',
    className: 'Counter1',
    groups: ['g', 'x'],
    labels: {},
    instar: '',
    alone: false,
    archive: false,
    timing: defaultTiming,
    policy: defaultPolicy,
    namedPeers: new Set<string>()
  })
  state.log = createLogOfUpgrades([classUpgrade(1), gatewayUpgrade(1, 1)], [classUpgrade(2)])
  const now = { wallMs: 1, monoMs: 0 }
  const stopping = new AbortController()
  onTestFinished(() => stopping.abort())
  const createWatch = (signal: AbortSignal) =>
    new MemberListWatcher({
      state: () => state,
      ownAdmission: () => own,
      now: () => now,
      onChange: () => undefined,
      signal
    })
  const watch = createWatch(stopping.signal)
  const hear = (peer: string, admission: object, said: Partial<Announcement> = {}): void => {
    const announcement = { ...createAnnouncement({ state } as never, peer, 2, 'committed'), peer, ...said }
    state.roster.storeAnnouncement(
      { announcement, admission: { ...certifiedAdmission, ...admission }, heardMonoMs: 0 },
      false,
      0
    )
  }
  const ids = (className: string, group?: string) =>
    new MembershipSnapshot(watch.encodedMembers()).select(className, group).map(each => each.id)
  return { now, hear, ids, state, watch, scanAfresh: () => createWatch(AbortSignal.abort()).listMembers() }
}

function useFakeTimers(): void {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
}

test('has no list while the roster is being loaded, and the whole list right afterwards', () => {
  const { hear, ids, state } = watchAs(certifiedAdmission)
  state.isLoadingRoster = true
  hear('a', {})
  expect(() => ids('Counter1')).toThrow('still loading')
  hear('b', {})
  state.isLoadingRoster = false
  expect(ids('Counter1')).toEqual(['a', 'b', 'self'])
})

test('lists members under every name of their class, with the class and groups that their certificates allow', () => {
  const { hear, ids } = watchAs(certifiedAdmission)
  hear('new', { class: 'Counter2' }, { groups: ['g', 'x'] })
  hear('old', {})
  hear('door', { class: 'Gateway' }, { class: 'Gateway' })
  hear('impostor', { class: 'Gateway' })
  hear('stranger', strangerAdmission)
  for (const name of ['Counter1', 'Counter2']) expect(ids(name)).toEqual(['new', 'old', 'self'])
  expect([ids('Gateway'), ids('Counter1', 'g'), ids('Counter1', 'x'), ids('None')]).toEqual([
    ['door'],
    ['new', 'self'],
    [],
    []
  ])
})

test('drops a member whose certificate expires without any event, and lists this peer only if it is admitted', async () => {
  const { now, hear, ids } = watchAs(strangerAdmission)
  hear('brief', { untilMs: 2 })
  expect(ids('Counter1')).toEqual(['brief'])
  now.wallMs = 2
  await expect.poll(() => ids('Counter1'), { timeout: 20_000 }).toEqual([])
})

test('neither the progress of a roll-out nor time causes a scan', () => {
  useFakeTimers()
  const { hear, state, watch } = watchAs(certifiedAdmission)
  hear('ann', {}, { class: 'Counter1', seq: 1, labels: { a: 'b' } })
  watch.encodedMembers()
  const scan = vi.spyOn(state.roster, 'values')
  hear('ann', {}, { class: 'Counter1', seq: 2, labels: { a: 'b' }, running: { version: 3, chainId: '' } })
  watch.notifyRosterChanged()
  vi.advanceTimersByTime(60_000)
  expect([state.roster.get('ann')?.announcement.seq, scan.mock.calls]).toEqual([2, []])
})

test('after any changes, the list equals that of a fresh scan', async () => {
  useFakeTimers()
  const change = fc.constantFrom<{
    admission?: object
    said?: Partial<Announcement>
    wallMs?: number
    isSilent?: true
  }>(
    ...[{}, strangerAdmission, { untilMs: 2 }, { fromMs: 2 }, { groups: [] }].map(admission => ({ admission })),
    ...[{ name: 'a' }, { labels: { a: 'b' } }, { groups: ['g'] }, { class: 'Gateway' }].map(said => ({ said })),
    ...[1, 2, 3].map(wallMs => ({ wallMs })),
    { isSilent: true }
  )
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 40, size: 'max' }), changes => {
      vi.clearAllTimers()
      const { now, hear, state, watch, scanAfresh } = watchAs({ ...certifiedAdmission, untilMs: 3 } as PeerAdmission)
      for (const [seq, { admission = {}, said, wallMs, isSilent }] of changes.entries()) {
        if (wallMs === undefined) hear('ann', admission, { ...said, seq })
        else now.wallMs = wallMs
        if (isSilent) state.roster.set('ann', { ...state.roster.get('ann')!, silentMonoMs: 0 })
        vi.advanceTimersByTime(1000)
        expect(watch.listMembers()).toEqual(scanAfresh())
      }
    })
  )
})
