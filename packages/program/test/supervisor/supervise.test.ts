import { describe, expect, it } from 'vitest'
import * as ask from '../../src/supervisor/queries.js'
import { createSupervisorState, type SupervisorEvent } from '../../src/supervisor/state.js'
import { applySupervisorEvent } from '../../src/supervisor/supervise.js'
import { buildStackSpecs, unchangedService, withReadyCheck, type Service, type StackOptions } from './stacks.js'

/** Each method sends one event, and returns the effects as one line. `wakeMs` has the request for a tick. */
function supervised(services: Record<string, Service>, options: StackOptions = {}) {
  const state = createSupervisorState(buildStackSpecs(services, options), options.upgrade === 'withSnapshot')
  const clock: { nowMs: number; wakeMs?: number | undefined } = { nowMs: 0 }
  const send = (event: SupervisorEvent): string => {
    const effects = applySupervisorEvent(state, { ...event, nowMs: clock.nowMs })
    clock.wakeMs = effects.find(each => each.effect === 'wake')?.atMs
    return effects
      .filter(each => each.effect !== 'wake')
      .map(each => (each.effect === 'launch' ? `launch ${each.spec.name}` : Object.values(each).join(' ')))
      .join(', ')
  }
  const start = (names = Object.keys(services)): string => {
    const specs = buildStackSpecs(services, state.hasStarted ? { ...options, upgrade: undefined } : options)
    return send({ event: 'start', specs: specs.filter(each => names.includes(each.name)) })
  }
  return {
    state,
    send,
    start,
    wakeMs: () => clock.wakeMs,
    ready: (name: string, isSure = true) => send({ event: 'ready', name, isSure }),
    exit: (name: string, code = 1) => send({ event: 'exited', name, isSuccess: code === 0 }),
    stop: (...names: string[]) => send({ event: 'stop', names }),
    failure: () => ask.findFailedProcess(state),
    at: (nowMs: number): string => {
      clock.nowMs = nowMs
      return send({ event: 'tick' })
    }
  }
}

/** Starts a stack, whose services must stand in the order of their start. */
function running(services: Record<string, Service>, options?: StackOptions) {
  const stack = supervised(services, options)
  stack.start()
  for (const name of Object.keys(services)) stack.ready(name)
  expect(stack.state.hasStarted).toBe(true)
  return stack
}

const chain = { db: {}, app: { after: ['db'] }, worker: { after: ['app'] } }
const upgrade = { upgrade: 'withSnapshot' } as const

describe('a start', () => {
  it('launches each process when its dependencies are ready or done', () => {
    const { start, ready, exit, state, wakeMs } = supervised({
      db: {},
      setup: { after: ['db'], once: true },
      app: { after: ['setup'] },
      worker: { after: ['setup'] }
    })
    expect([start(), ready('db'), exit('setup', 0)]).toEqual(['launch db', 'launch setup', 'launch app, launch worker'])
    expect([ready('app'), ask.isStartingOrStopping(state), state.hasStarted]).toEqual(['', true, false])
    expect([ready('worker'), ask.isStartingOrStopping(state), state.hasStarted, wakeMs()]).toEqual([
      '',
      false,
      true,
      undefined
    ])
    expect(start()).toBe('')
  })

  it('ends a head start after half of the start timeout', () => {
    const { start, at, wakeMs } = supervised({ db: {}, cache: { readyMs: 10_000 }, app: {} })
    expect([start(), wakeMs()]).toEqual(['launch db, launch cache', 5000])
    expect([at(5000), wakeMs(), at(29_999), at(30_000)]).toEqual(['', 30_000, '', 'launch app'])
  })

  it.for([
    { event: 'listening', name: 'db' },
    { event: 'startFailed', name: 'db' },
    { event: 'exited', name: 'db', isSuccess: false }
  ] as const)('ends a head start at the event $event', event => {
    const { start, send } = supervised({ db: {}, app: {} })
    expect([start(), send(event)]).toEqual(['launch db', 'launch app'])
  })

  it('retries a process each second, while another one may still be starting', () => {
    const { start, ready, exit, at, wakeMs, failure, state } = supervised({ db: {}, cache: {}, app: {} })
    start()
    expect([ready('cache'), ready('db', false), exit('app'), wakeMs()]).toEqual(['', 'launch app', '', 1000])
    expect([at(999), at(1000), wakeMs(), exit('app'), failure()]).toEqual(['', 'launch app', undefined, '', undefined])
    expect([at(60_000), exit('app'), failure()?.spec.name]).toEqual(['launch app', '', 'app'])
    expect([ask.findPossiblyStartingProcess(state, 59_999), ask.findPossiblyStartingProcess(state, 60_000)]).toEqual([
      'db',
      undefined
    ])
  })

  it('retries a process that the peer has put before the one that it needs', () => {
    const { start, exit, at } = supervised({ worker: {}, app: {} })
    expect([start(), exit('worker'), at(1000)]).toEqual(['launch worker', 'launch app', 'launch worker'])
  })

  it('leaves the retries to the core once the program has started', () => {
    const { start, ready, exit, failure } = supervised({ db: {}, app: {} })
    expect([start(), ready('db', false), ready('app')]).toEqual(['launch db', 'launch app', ''])
    expect([exit('app'), start(), exit('app')]).toEqual(['reportCrash app false', 'launch app', ''])
    expect([failure()?.spec.name, start()]).toEqual(['app', 'launch app'])
  })

  it('kills a process whose dependency crashes, and blames that dependency', () => {
    const { start, ready, exit, send, failure } = supervised(chain)
    expect([start(), ready('db'), exit('db')]).toEqual(['launch db', 'launch app', 'reportCrash db false, kill app'])
    expect([ready('app'), send({ event: 'startFailed', name: 'app' })]).toEqual(['', ''])
    expect(failure()).toMatchObject({ spec: { name: 'app' }, state: { phase: 'failed', blocker: 'db' } })
  })

  it('lets an independent process finish its start after a failure', () => {
    const { start, send, ready, state, failure } = supervised({ ...chain, cache: {} })
    start()
    expect([send({ event: 'startFailed', name: 'db' }), ask.isStartingOrStopping(state)]).toEqual(['', true])
    expect([ready('cache'), ask.isStartingOrStopping(state), state.hasStarted, failure()?.spec.name]).toEqual([
      '',
      false,
      false,
      'db'
    ])
  })

  it('kills only the starting processes when it is cancelled', () => {
    const { start, ready, exit, send, state } = supervised(chain)
    expect([start(), ready('db'), send({ event: 'cancel' }), exit('app')].slice(2)).toEqual(['kill app', ''])
    expect(state.processes.map(each => each.state.phase)).toEqual(['running', 'failed', 'failed'])
  })
})

describe('a running program', () => {
  it('stops in reverse order, after the commands of the operator, and reports no crash', () => {
    const { send, stop, exit } = running(chain)
    send({ event: 'execStarted', id: 7, name: 'app' })
    send({ event: 'execStarted', id: 8, name: 'app' })
    expect([stop('db', 'app', 'worker'), exit('worker')]).toEqual(['killExec 7, killExec 8, terminate worker', ''])
    expect([7, 8].map(id => send({ event: 'execEnded', id }))).toEqual(['', 'terminate app'])
    expect([exit('app'), exit('db')]).toEqual(['terminate db', ''])
  })

  it('restarts one process without its dependents', () => {
    const { stop, exit, start } = running(chain)
    expect([stop('db'), exit('db'), start()]).toEqual(['terminate db', '', 'launch db'])
  })

  it('counts an unresponsive process as crashed', () => {
    const { send, exit } = running(chain)
    const giveUp = () => send({ event: 'unresponsive', name: 'db' })
    expect([giveUp(), giveUp(), exit('db', 0)]).toEqual(['terminate db', '', 'reportCrash db false'])
  })

  it('takes calls until a process with callers is down', () => {
    const { exit, state } = running(chain)
    const after = (name: string) => [exit(name, 0), ask.canServeRequests(state), ask.hasRunningProcess(state)]
    expect(after('worker')).toEqual(['', true, true])
    expect(after('app')).toEqual(['reportCrash app false', false, true])
    expect([...after('db'), ask.decideRestartScope(state, [])]).toEqual(['', false, false, 'all'])
  })

  it('restarts as a whole only if all processes are outdated, and refuses a backup during a command', () => {
    const { state, send } = running(chain)
    expect([['db'], Object.keys(chain)].map(names => ask.decideRestartScope(state, names))).toEqual(['outdated', 'all'])
    send({ event: 'execStarted', id: 1, name: 'db' })
    expect(ask.decideStopForBackup(state)).toBe('refuse')
  })
})

describe('a first start (R25)', () => {
  const services = { db: unchangedService, backend: { after: ['db'] }, app: { ...withReadyCheck, after: ['backend'] } }

  it('delays backups and restarts until its period has passed', () => {
    const { state, at, wakeMs } = running(services, upgrade)
    const decisions = () => [ask.decideStopForBackup(state), ask.decideRestartScope(state, ['db'])]
    expect([wakeMs(), at(59_999), ...decisions()]).toEqual([60_000, '', 'wait', 'later'])
    expect([at(60_000), ...decisions(), at(70_000)]).toEqual(['reportFirstStart finished', 'stop', 'outdated', ''])
  })

  it('finishes when the process has done its work', () => {
    expect(running(services, upgrade).exit('backend', 0)).toBe('reportFirstStart finished')
  })

  it('is interrupted by a crash, and by a stop, which does not wait', () => {
    expect(running(services, upgrade).exit('backend')).toBe('reportCrash backend true, reportFirstStart interrupted')
    expect(running(services, upgrade).stop('backend')).toBe('terminate backend, reportFirstStart interrupted')
  })

  it('does not finish while the watchdog ends the process', () => {
    const { send, at, exit } = running(services, upgrade)
    expect([send({ event: 'unresponsive', name: 'backend' }), at(60_000)]).toEqual(['terminate backend', ''])
    expect(exit('backend')).toBe('reportCrash backend true, reportFirstStart interrupted')
  })

  it('continues while another process crashes and starts again', () => {
    const { exit, start, at } = running(services, upgrade)
    expect([exit('app'), start(), at(60_000)]).toEqual([
      'reportCrash app false',
      'launch app',
      'reportFirstStart finished'
    ])
  })

  it('delays nothing if all changed services have checks, or if there is no snapshot', () => {
    expect(ask.decideStopForBackup(running({ db: unchangedService, app: withReadyCheck }, upgrade).state)).toBe('stop')
    expect(ask.decideStopForBackup(running(services, { upgrade: 'withoutSnapshot' }).state)).toBe('stop')
  })

  it('continues from the steps to the start of the program, while the other dependencies restart', () => {
    const { start, ready, state } = supervised({ ...services, cache: withReadyCheck, idle: {} }, upgrade)
    start(['db', 'cache'])
    for (const name of ['db', 'cache']) ready(name)
    expect(ask.selectProcessesToStopAfterMigration(state)).toBe('all')
    expect([start(['db', 'backend']), ready('backend')]).toEqual(['launch backend', ''])
    expect([ask.selectProcessesToStopAfterMigration(state), start()]).toEqual([['cache'], 'launch app, launch idle'])
  })

  it('is not repeated after a crash during the steps', () => {
    const { start, ready, exit, failure, state } = supervised({ backend: {}, app: {} }, upgrade)
    start(['backend'])
    ready('backend')
    exit('backend')
    expect([ask.selectProcessesToStopAfterMigration(state), start(), ready('app')]).toEqual([[], 'launch app', ''])
    expect(failure()?.spec.name).toBe('backend')
  })
})
