import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPeerState } from '@instar/core'
import { defaultPolicy, defaultTiming, findClassLineage, type Phase } from '@instar/formats'
import { expect, onTestFinished, test } from 'vitest'
import { certifiedAdmission, createAnnouncement, strangerAdmission } from '../../../../core/test/claims.js'
import { createVersionLog } from '../../../../formats/test/descriptors.js'
import { RollOutHistoryRecorder } from '../../../src/operator/roll-out/history.js'

const releasedMs = Date.parse(createVersionLog(2)[1]!.descriptor.createdAt)

/** Creates the history of a peer that runs version 1. Times count from the release. */
async function observer(newest = 2) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-history-'))
  const state = createPeerState({
    peer: 'self',
    className: 'Counter1',
    groups: [],
    labels: {},
    instar: '',
    alone: false,
    archive: false,
    timing: defaultTiming,
    policy: defaultPolicy,
    namedPeers: new Set<string>()
  })
  const log = createVersionLog(newest)
  Object.assign(state, { log, running: 1, lineage: findClassLineage(log, 'Counter1', 1) })
  const now = { wallMs: releasedMs, monoMs: 0 }
  const init = {
    path: join(folder, 'history.json'),
    state: () => state,
    now: () => now,
    signersOf: () => [],
    log: { warn() {} }
  }
  const history = new RollOutHistoryRecorder(init)
  await history.start()
  history.changed()
  onTestFinished(() => history.stop().then(() => rm(folder, { recursive: true })))
  const announcementAt = (atMs: number, phase: Phase) => {
    now.wallMs = releasedMs + atMs
    return { ...createAnnouncement({ state } as never, 'other', 2, phase), peer: 'other', class: 'Counter1' }
  }
  /** Returns the steps of the other peer afterwards. */
  const hear = (atMs: number, phase: Phase, steps?: string, admission = certifiedAdmission): string[] => {
    const announcement = { ...announcementAt(atMs, phase), steps }
    state.roster.set('other', { announcement, admission, heardMonoMs: 0, troubleMonoMs: new Map() })
    return history
      .describeHistory(2, ['other'])
      .steps['other']!.map(({ at, kind }) => `${Date.parse(at) - releasedMs} ${kind}`)
  }
  return { init, history, announcementAt, hear }
}

test('one announcement gives the steps that its peer has never announced', async () => {
  const [sender, { hear, history }] = [await observer(), await observer()]
  const phases = ['fetching', 'rehearsing', 'waiting', 'draining', 'trial', 'committed'] as const
  const sent = phases.map((phase, i) => sender.history.withSteps(sender.announcementAt(100 * i, phase)))
  expect(hear(9000, 'committed', sent.at(-1)?.steps)).toEqual([
    '0 downloading',
    '100 waiting',
    '300 upgrading',
    '400 trial',
    '500 committed'
  ])
  expect(history.describeHistory(2, []).shares.map(({ peers }) => peers[2] ?? 0)).toEqual([0, 0, 0, 1, 1])
})

test('a wrong clock puts no step before the release or into the future', async () => {
  const { hear } = await observer()
  for (const atMs of [50, 900])
    expect(hear(atMs, 'waiting', '2 d5 w99999999999999')).toEqual(['0 downloading', '50 waiting'])
})

test('keeps 12 steps of a peer that keeps changing, and none of a stranger', async () => {
  const { hear } = await observer()
  expect(hear(0, 'waiting', undefined, strangerAdmission)).toEqual([])
  for (let atMs = 0; atMs < 100; atMs++) hear(atMs, atMs % 2 === 0 ? 'waiting' : 'failed')
  const steps = hear(100, 'trial')
  expect([steps.length, steps[0], steps.at(-1)]).toEqual([12, '0 waiting', '100 trial'])
})

test('keeps the newest 20 releases', async () => {
  const { hear, history } = await observer(30)
  hear(0, 'waiting')
  expect([10, 11, 30].map(version => history.describeHistory(version, []).shares.length)).toEqual([0, 1, 1])
})

test('survives a restart, and starts empty after its file was damaged', async () => {
  const { hear, history, init } = await observer()
  const afterRestart = async () => {
    const next = new RollOutHistoryRecorder(init)
    await next.start()
    return next.describeHistory(2, ['other']).steps['other']
  }
  hear(10, 'waiting')
  hear(20, 'failed')
  await history.stop()
  expect(await afterRestart()).toMatchObject([{ kind: 'waiting' }, { kind: 'failed' }])
  await writeFile(init.path, '[{"version":2}]')
  expect(await afterRestart()).toEqual([])
})

test('a large network has a record of 1,000 members and of later failures, and the others show their announced steps', async () => {
  const { init, history, announcementAt } = await observer()
  const add = (peer: string, phase: Phase, steps: string) => {
    const announcement = { ...announcementAt(900, phase), peer, steps: `2 w${releasedMs} ${steps}` }
    init.state().roster.storeAnnouncement({ announcement, admission: certifiedAdmission, heardMonoMs: 0 }, false, 0)
  }
  for (let i = 0; i < 1100; i++) add(`m${i}`, 'committed', 'c100')
  add('last', 'failed', 'f100')
  const { shares, steps } = history.describeHistory(2, ['m0', 'm1099'])
  expect(shares.at(-1)?.peers).toEqual({ 1: 0, 2: 1000 })
  expect(steps['m1099']).toEqual(steps['m0'])
  expect(history.lastStepAtMs('m1099', 2)).toBeUndefined()
  expect(history.failureAt('last', 2)).toBe('not installed')
  expect(history.withSteps(announcementAt(900, 'waiting')).steps).toBe(`2 w${releasedMs + 900}`)
})
