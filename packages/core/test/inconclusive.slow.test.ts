// Every rehearsal and trial ends as passed, failed or inconclusive. Each row lists what happens at a peer, and where that must end.

import { describe, expect, it } from 'vitest'
import type { ClassUpgrade } from '@instar/formats'
import type { ResponseStats } from '../src/index.js'
import type { OperatorCommand } from '../src/state/journal-entries.js'
import { asPatch, classUpgrade, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const minute = 60_000

function replayed(isCaught: boolean) {
  const finding = { check: isCaught ? 'error' : 'refused', subject: 'GET /a', result: 'fails' } as const
  return { replay: { reads: 1, findings: [finding] } }
}

/** One peer at version 1, and what its next rehearsals and upgrades will find. */
class World {
  rehearsal: 'passes' | 'fails' | 'skipped' | 'bothFail' | 'writesOutside' | 'catches' | 'names' = 'passes'
  /** Which releases do not start in the next upgrade. */
  unstartable: 'new' | 'both' | undefined
  readonly peer: SimulatedPeer

  constructor(compact: boolean) {
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      compact,
      faults: {
        rehearseState: () => (this.rehearsal === 'fails' ? { cause: 'it exits', transient: false } : undefined),
        untested: () => {
          if (this.rehearsal === 'passes' || this.rehearsal === 'fails') return undefined
          if (this.rehearsal === 'catches' || this.rehearsal === 'names') return replayed(this.rehearsal === 'catches')
          const isSkipped = this.rehearsal === 'skipped'
          const check = isSkipped ? 'rehearsalInapplicable' : 'rehearsalUndecided'
          return {
            unrehearsed: { check, subject: '', result: 'the evidence' },
            ...(!isSkipped && { doubt: this.rehearsal })
          }
        },
        switch: ({ steps }) => {
          const { unstartable } = this
          if (unstartable === undefined || steps.length === 0) return undefined
          this.unstartable = undefined
          // The operator removes the cause, because the service is down.
          if (unstartable === 'both') this.rehearsal = 'passes'
          return {
            cause: 'it exits',
            stage: 'opened',
            restored: unstartable === 'new',
            transient: unstartable === 'both'
          }
        }
      }
    })
    this.peer = simulation.peers[0]!
    this.peer.boot()
    release()(this)
  }

  /** Returns what the peer announces about the newest version. */
  end(): string | undefined {
    const version = this.peer.state.log.length
    const announced = this.peer.announced?.versions.find(each => each.version === version)
    if (announced?.hasFailed === true) return 'needs a person'
    return `${phaseOf(this.peer, version)}${announced?.doubt === undefined ? '' : ' inconclusive'}`
  }
}

type Event = (world: World) => void

function wait(ms: number): Event {
  return ({ peer: { simulation } }) => {
    const untilMs = simulation.nowMs + ms
    simulation.run(() => simulation.nowMs >= untilMs, 2 * ms + 2 * minute)
  }
}

const terms = { back: 'copy', stableMs: 3 * minute } as const

function release(over: Partial<ClassUpgrade> = {}): Event {
  return world => {
    const {
      simulation,
      state: { log }
    } = world.peer
    const upgrade = log.length === 0 ? classUpgrade(1) : classUpgrade(log.length + 1, { ...terms, ...over })
    simulation.publish(descriptor(log, { classes: [upgrade] }))
    wait(minute)(world)
  }
}

const releaseRepair: Event = world => {
  world.peer.simulation.publish(repairDescriptor(world.peer.state.log, 1, () => terms))
  wait(minute)(world)
}

const restart: Event = ({ peer }) => {
  peer.kill()
  peer.boot()
}

const order =
  (word: OperatorCommand): Event =>
  ({ peer }) =>
    peer.input({ fact: 'operator', word, version: peer.state.log.length })
const rehearsals =
  (found: World['rehearsal']): Event =>
  world =>
    void (world.rehearsal = found)
const unstartable =
  (which: World['unstartable']): Event =>
  world =>
    void (world.unstartable = which)
const crash: Event = ({ peer }) => crashHost(peer)

/** Reports the answers of the trial and of the version before it. By default, each has accepted 100 quick calls. */
function answers(
  now: Partial<ResponseStats>,
  before: Partial<ResponseStats> = {},
  errors = 0,
  failingRoutes: string[] = []
): Event {
  const usual = { count: 100, accepted: 100, timed: 100, medianMs: 5 }
  return ({ peer }) => {
    const { running: version, versions } = peer.state
    const { round } = versions.get(version)!.trial!
    const calls = { figures: { calls: 100, errors }, before: { calls: 100, errors: 0 }, answered: 100 - errors }
    peer.input({
      fact: 'health',
      version,
      round,
      ...calls,
      failingRoutes,
      answers: { ...usual, ...now },
      answersBefore: { ...usual, ...before }
    })
  }
}

const approve = order('approve')
const bothFail = [rehearsals('bothFail'), release()]
const askedOnce = [...bothFail, approve, wait(5 * minute)]
const refuses = answers({ accepted: 0 })
const throws = answers({ accepted: 0 }, {}, 50)
const few = answers({ count: 19, accepted: 19, timed: 19 })
const caught = [rehearsals('catches'), release()]
const rehearsesWell =
  (route: string): Event =>
  ({ peer }) => {
    const replay = { reads: 1, routes: [route], findings: [] }
    const rehearsed = { ...peer.state.versions.get(2)!.rehearsal.passed!, replay }
    peer.input({ fact: 'stateRehearsed', version: 2, outcome: { of: 'rehearseState', ok: true, rehearsed } })
  }
const fails = (route: string) => answers({}, {}, 0, [route])
const resume: Event = ({ peer }) => peer.trust({ fact: 'resume', version: 2, order: 'the order' })
const anHour = wait(61 * minute)

type Row = readonly [title: string, end: string, ...events: Event[]]

const ofRehearsals: readonly Row[] = [
  ['passes', 'committed', release()],
  ['fails only with the new release', 'failed', rehearsals('fails'), release()],
  ['does not apply', 'committed', rehearsals('skipped'), release()],
  ['fails with both releases', 'waiting inconclusive', ...bothFail, anHour, restart],
  ['writes outside its folder', 'waiting inconclusive', rehearsals('writesOutside'), release()],
  ['ignores --health off', 'waiting inconclusive', rehearsals('bothFail'), release({ health: { off: true } })],
  ['names a difference', 'committed', rehearsals('names'), release()],
  ['catches the release', 'waiting inconclusive', ...caught, anHour],
  ['catches, and loses its sample', 'waiting inconclusive', ...caught, rehearsals('passes'), restart],
  [
    'catches, and is held',
    'waiting inconclusive',
    ...caught,
    rehearsals('passes'),
    order('hold'),
    restart,
    order('resume'),
    restart
  ],
  ['catches, and then replays only another route', 'waiting inconclusive', ...caught, rehearsesWell('GET /b')],
  ['catches, and then replays that route well', 'committed', ...caught, rehearsesWell('GET /a')],
  ['catches, and is approved', 'committed', ...caught, approve, restart],
  [
    'catches after an approval of another inconclusive result',
    'waiting inconclusive',
    ...bothFail,
    rehearsals('catches'),
    approve
  ],
  ['catches, and is resumed', 'committed', ...caught, resume, restart],
  ['catches after a resume', 'committed', rehearsals('catches'), release({ probationMs: 3 * minute }), resume],
  ['catches, and gets a repair', 'committed', ...caught, rehearsals('passes'), releaseRepair],
  ['passes at a later try', 'committed', ...bothFail, rehearsals('passes')],
  ['fails at a later try', 'failed', ...bothFail, rehearsals('fails')],
  ['does not apply at a later try', 'committed', ...bothFail, rehearsals('skipped')],
  ['is approved', 'committed', ...bothFail, approve, restart],
  ['is approved with --now', 'committed', ...bothFail, order('goNow')],
  [
    'was approved too early',
    'waiting inconclusive',
    rehearsals('bothFail'),
    release({ probationMs: 3 * minute }),
    approve
  ],
  ['has asked at the last release', 'committed', ...askedOnce, restart, release()],
  ['has asked before a rollback', 'committed', ...bothFail, approve, wait(minute), throws, wait(minute), releaseRepair],
  [
    'has asked before a failed start',
    'committed',
    ...bothFail,
    unstartable('new'),
    approve,
    wait(minute),
    releaseRepair
  ],
  [
    'has asked about another inconclusive result',
    'waiting inconclusive',
    ...askedOnce,
    rehearsals('writesOutside'),
    release()
  ],
  [
    'has passed since it asked',
    'waiting inconclusive',
    ...askedOnce,
    rehearsals('passes'),
    release(),
    anHour,
    ...bothFail
  ],
  [
    'was mended before its approval',
    'waiting inconclusive',
    ...bothFail,
    rehearsals('passes'),
    approve,
    anHour,
    ...bothFail
  ],
  [
    'was once approved by mistake',
    'waiting inconclusive',
    ...bothFail,
    unstartable('both'),
    approve,
    anHour,
    ...bothFail
  ]
]

const ofTrials: readonly Row[] = [
  ['accepts a quarter', 'committed', release(), answers({ accepted: 25 })],
  ['accepts under a quarter', 'trial inconclusive', release(), answers({ accepted: 24 })],
  ['refuses as before', 'committed', release(), answers({ accepted: 0 }, { accepted: 0 })],
  ['refuses too few calls', 'committed', release(), answers({ count: 19, accepted: 0 })],
  ['refuses after too few calls', 'committed', release(), answers({ accepted: 0 }, { count: 19, accepted: 19 })],
  ['is ten times slower', 'trial inconclusive', release(), answers({ medianMs: 2000 }, { medianMs: 200 })],
  ['is nine times slower', 'committed', release(), answers({ medianMs: 1800 }, { medianMs: 200 })],
  ['takes a second', 'committed', release(), answers({ medianMs: 1000 })],
  ['is too slow for all callers', 'trial inconclusive', release(), answers({ count: 0, accepted: 0, medianMs: 9000 })],
  ['is slow in too few calls', 'committed', release(), answers({ timed: 19, medianMs: 9000 })],
  ['is slow after too few calls', 'committed', release(), answers({ medianMs: 9000 }, { timed: 19 })],
  ['refuses with --health off', 'committed', release({ health: { off: true } }), refuses],
  ['refuses and throws', 'rolledBack', release(), throws],
  ['recovers', 'committed', release(), refuses, anHour, restart, answers({})],
  ['has a failing route', 'trial inconclusive', release(), fails('GET /a'), anHour, restart],
  ['has a failing route with --health off', 'committed', release({ health: { off: true } }), fails('GET /a')],
  ['has a route that recovers', 'committed', release(), fails('GET /a'), few],
  ['has a failing route, and is approved', 'committed', release(), fails('GET /a'), approve],
  ['has a failing route, and is resumed', 'committed', release(), fails('GET /a'), resume, fails('GET /a')],
  ['has a failing route, and is resumed here', 'committed', release(), fails('GET /a'), order('resume')],
  ['fails on the route that was approved', 'committed', ...caught, approve, wait(minute), fails('GET /a')],
  ['fails on another route', 'trial inconclusive', ...caught, approve, wait(minute), fails('GET /b')],
  ['is restarted while inconclusive', 'trial inconclusive', release(), refuses, restart, few],
  ['is resumed while inconclusive', 'trial inconclusive', release(), refuses, order('resume'), few],
  ['is approved while inconclusive', 'committed', release(), refuses, approve, restart],
  ['is rolled back by hand', 'rolledBack', release(), refuses, anHour, order('rollBack')],
  [
    'is late only because it was inconclusive',
    'trial inconclusive',
    release({ health: { timeoutMs: 5 * minute } }),
    refuses,
    wait(9 * minute),
    restart
  ],
  ['is late anyway', 'rolledBack', release({ health: { timeoutMs: 3.5 * minute } }), refuses, crash],
  ['throws within the hour', 'rolledBack', release(), refuses, wait(55 * minute), throws],
  ['throws after the hour', 'needs a person', release(), refuses, anHour, throws, answers({})],
  [
    'crashes after the hour',
    'needs a person',
    release(),
    refuses,
    wait(35 * minute),
    restart,
    wait(35 * minute),
    crash,
    crash
  ],
  ['throws after the hour, but would lose no write', 'rolledBack', release(asPatch), refuses, anHour, throws],
  ['gets a repair', 'committed', release(), refuses, anHour, releaseRepair, answers({}, { accepted: 0 })],
  [
    'gets a useless repair',
    'trial inconclusive',
    release(),
    refuses,
    releaseRepair,
    restart,
    answers({ accepted: 0 }, { accepted: 0 })
  ]
]

describe.each([
  ['a rehearsal', ofRehearsals],
  ['a trial', ofTrials]
])('%s that', (_, rows) => {
  it.for(rows)('%s ends as: %s', ([, end, ...events]) => {
    for (const compact of [false, true]) {
      const world = new World(compact)
      for (const event of [...events, wait(10 * minute)]) event(world)
      expect(world.end()).toBe(end)
    }
  })
})
