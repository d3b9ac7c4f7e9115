// Searches random stacks and random orders of exits, readiness, backups, commands, restarts and reboots for a breach of the supervisor's
// rules. The model plays the driver and the processes. It judges only by the effects, and keeps its own account of each migration.
// The core's side of a reboot has its own search in packages/core/test/first-start.slow.test.ts.

import * as fc from 'fast-check'
import { assert, expect, it } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import * as ask from '../../src/supervisor/queries.js'
import { createSupervisorState, type SupervisorEffect, type SupervisorEvent } from '../../src/supervisor/state.js'
import { applySupervisorEvent } from '../../src/supervisor/supervise.js'
import { buildStackSpecs, unchangedService, withReadyCheck, type Service } from './stacks.js'

const names = ['db', 'cache', 'app', 'worker']
const periodMs = 60_000
const faults = [
  'crash',
  'finish',
  'late',
  'freeze',
  'listen',
  'wait',
  'exec',
  'backup',
  'restart',
  'halt',
  'reboot'
] as const
type Action = (typeof faults)[number] | 'progress'

const service = (i: number) =>
  fc
    .tuple(
      fc.subarray(names.slice(0, i)),
      fc.subarray<Service>([withReadyCheck, unchangedService, { container: { exposes: true } }])
    )
    .map(([after, traits]): Service => traits.reduce((all, each) => ({ ...all, ...each }), { after }))
const action = fc.oneof({ arbitrary: fc.constant('progress' as const), weight: 2 }, fc.constantFrom(...faults))
const stories = fc.record({
  services: fc.record(Object.fromEntries(names.map((name, i) => [name, service(i)]))),
  hasSteps: fc.boolean(),
  actions: fc.array(fc.tuple(action, fc.nat(11)), { maxLength: 60, size: 'max' })
})
type Story = typeof stories extends fc.Arbitrary<infer T> ? T : never

/** One boot of a peer. After a reboot or a failure, the next one begins at the snapshot, unless the upgrade `isComplete`. */
class Boot {
  /** Whether the peer has recorded the new version, and the end of its first start. */
  isComplete: boolean
  isOver = false
  readonly #story: Story
  readonly #rules: typeof ask
  readonly #state
  readonly #live = new Map<string, 'starting' | 'ready' | 'ending'>()
  readonly #done = new Set<string>()
  readonly #execs = new Map<number, { name: string; isKilled?: true }>()
  /** When the migration of each changed service ends. A process that ends earlier leaves it at Infinity. */
  readonly #migratedAtMs = new Map<string, number>()
  /** The driver's next steps. It takes one whenever no start or stop is in progress. */
  #agenda: Array<() => void> = []
  #isUpgrading: boolean
  #isClosing = false
  #nowMs = 0
  #wakeMs: number | undefined
  #lastExec = 0

  constructor(story: Story, rules: typeof ask, isComplete: boolean) {
    this.#story = story
    this.#rules = rules
    this.isComplete = isComplete
    this.#isUpgrading = !isComplete
    this.#state = createSupervisorState(this.#specify(), !isComplete)
    const stopAfterSteps = (): void => {
      const decision = rules.selectProcessesToStopAfterMigration(this.#state)
      this.#send({ event: 'stop', names: decision === 'all' ? [...this.#live.keys()] : decision })
    }
    if (story.hasSteps && !isComplete) this.#agenda.push(() => this.#start(this.#needs('app')), stopAfterSteps)
    this.#agenda.push(
      () => this.#start(names),
      () => {
        this.#isUpgrading = false
        if (this.#state.firstStart === undefined) this.#complete()
      }
    )
    this.#drive()
  }

  act(action: Action, pick: number): void {
    const name = [...this.#live.keys()][pick % this.#live.size] ?? ''
    const [phase, named] = [this.#live.get(name), names[pick % names.length]!]
    const isIdle = this.#agenda.length === 0 && !ask.isStartingOrStopping(this.#state)
    if (action === 'progress') this.#progress(pick)
    else if (action === 'wait') this.#tick(Math.min(this.#wakeMs ?? Infinity, this.#nowMs + pick * 10_000))
    else if (action === 'reboot') this.isOver = true
    else if (action === 'halt') this.#close()
    else if (action === 'listen') this.#send({ event: 'listening', name: named })
    else if (action === 'freeze' && phase === 'ready') this.#send({ event: 'unresponsive', name })
    else if ((action === 'crash' || action === 'finish') && phase) this.#exit(name, action === 'finish')
    else if (action === 'late' && phase === 'starting') {
      this.#live.delete(name)
      this.#send({ event: 'startFailed', name })
    } else if (isIdle) this.#operate(action, named)
    this.#drive()
  }

  /** Without further faults, the program comes up, completes its upgrade, and can stop. */
  settle(): void {
    const rest = (): void => {
      for (let i = 0; i < 30 && !this.isOver; i++) this.act('progress', 0)
    }
    rest()
    for (let i = 0; i < 10 && this.#wakeMs !== undefined; i++) this.#tick(this.#wakeMs)
    assert(this.isOver || this.isComplete, 'the first start never ends')
    assert(this.isOver || names.every(each => this.#isUp(each)), 'a process stays down')
    this.act('halt', 0)
    rest()
    assert(this.isOver, 'the program does not stop')
  }

  #operate(action: Action, name: string): void {
    if (action === 'exec') {
      this.#execs.set(++this.#lastExec, { name })
      this.#send({ event: 'execStarted', id: this.#lastExec, name })
    } else if (action === 'backup' && this.#rules.decideStopForBackup(this.#state) === 'stop') {
      assert(this.isComplete && this.#execs.size === 0, 'a backup copies data that is being changed')
      this.#close()
    } else if (action === 'restart' && this.#rules.decideRestartScope(this.#state, [name]) === 'outdated') {
      assert(this.isComplete, 'a restart interrupts a first start')
      this.#send({ event: 'stop', names: [name] })
    }
  }

  #progress(pick: number): void {
    const [id] = [...this.#execs].find(([, each]) => each.isKilled) ?? []
    const pending = [...this.#live].filter(([, phase]) => phase !== 'ready')
    const [name = '', phase] = pending[pick % pending.length] ?? []
    if (id !== undefined && this.#execs.delete(id)) this.#send({ event: 'execEnded', id })
    else if (phase === 'ending') this.#exit(name, true)
    else if (phase === 'starting') this.#becomeReady(name)
    else if (!ask.isStartingOrStopping(this.#state)) this.#start(names)
    else this.#tick(this.#wakeMs ?? assert.fail('the supervisor waits for nothing'))
  }

  #becomeReady(name: string): void {
    const hasCheck = this.#story.services[name]?.ready !== undefined
    if (this.#migratedAtMs.get(name) === Infinity) this.#migratedAtMs.set(name, this.#nowMs + (hasCheck ? 0 : periodMs))
    this.#live.set(name, 'ready')
    this.#send({ event: 'ready', name, isSure: hasCheck })
  }

  #exit(name: string, isSuccess: boolean): void {
    const isDone = isSuccess && name !== 'app' && this.#live.get(name) !== 'ending'
    if (isDone) this.#done.add(name)
    if (this.#isHalfMigrated(name)) this.#migratedAtMs.set(name, isDone ? this.#nowMs : Infinity)
    this.#live.delete(name)
    this.#send({ event: 'exited', name, isSuccess })
  }

  #drive(): void {
    const isWaiting = () =>
      ask.isStartingOrStopping(this.#state) || [...this.#execs.values()].some(each => each.isKilled)
    while (this.#agenda.length > 0 && !isWaiting())
      if (!this.#isClosing && ask.findFailedProcess(this.#state) !== undefined) this.#close()
      else this.#agenda.shift()?.()
  }

  #close(): void {
    this.#isClosing = true
    this.#send({ event: 'stop', names })
    this.#agenda = [
      () => {
        assert(this.#live.size + this.#execs.size === 0, 'a process outlives the stop')
        this.isOver = true
      }
    ]
  }

  #send(event: SupervisorEvent): void {
    this.#wakeMs = undefined
    for (const effect of applySupervisorEvent(this.#state, { ...event, nowMs: this.#nowMs })) this.#perform(effect)
  }

  #perform(effect: SupervisorEffect): void {
    switch (effect.effect) {
      case 'launch':
        return this.#launch(effect.spec.name)
      case 'terminate':
      case 'kill':
        return this.#signal(effect.name, effect.effect)
      case 'killExec':
        return void Object.assign(this.#execs.get(effect.id)!, { isKilled: true })
      case 'reportCrash':
        assert(!this.#isClosing && !this.#live.has(effect.name), 'a stop counts as a crash')
        return assert(effect.isFirstStart === this.#isHalfMigrated(effect.name), 'a crash is misjudged')
      case 'reportFirstStart':
        if (effect.outcome === 'finished') return this.#complete()
        // The core hears of it only after the switch, and then returns to the snapshot.
        if (!this.#isUpgrading && !this.#isClosing) this.#agenda.push(() => this.#close())
        return
      case 'wake':
        assert(effect.atMs > this.#nowMs, 'the supervisor spins')
        this.#wakeMs = effect.atMs
    }
  }

  #launch(name: string): void {
    assert(!this.#live.has(name) && !this.#isClosing, 'a process runs twice, or after the stop')
    assert(
      this.#needs(name).every(each => this.#isUp(each)),
      'a process starts before its dependency'
    )
    assert(!this.#isHalfMigrated(name), 'a migration gets a second start')
    const isChanged = [name, ...this.#needs(name)].some(each => this.#story.services[each]?.previous === undefined)
    if (this.#isUpgrading && isChanged && !this.#migratedAtMs.has(name)) this.#migratedAtMs.set(name, Infinity)
    this.#done.delete(name)
    this.#live.set(name, 'starting')
  }

  #signal(name: string, signal: 'terminate' | 'kill'): void {
    assert(this.#live.get(name) === (signal === 'kill' ? 'starting' : 'ready'), 'a process gets the wrong signal')
    const users = [...this.#live.keys()].filter(each => this.#needs(each).includes(name))
    const isInUse = users.length > 0 || [...this.#execs.values()].some(each => each.name === name)
    assert(!(this.#isClosing && signal === 'terminate' && isInUse), 'a process stops before its users')
    if (this.#isHalfMigrated(name)) this.#migratedAtMs.set(name, Infinity)
    this.#live.set(name, 'ending')
  }

  #complete(): void {
    assert(!names.some(each => this.#isHalfMigrated(each)), 'half-migrated data can commit')
    this.isComplete = true
  }

  #start(wanted: readonly string[]): void {
    this.#send({ event: 'start', specs: this.#specify().filter(each => wanted.includes(each.name)) })
  }

  #tick(nowMs: number): void {
    this.#nowMs = nowMs
    this.#send({ event: 'tick' })
  }

  #specify() {
    return buildStackSpecs(this.#story.services, { upgrade: this.#isUpgrading ? 'withSnapshot' : undefined })
  }

  #needs(name: string): string[] {
    return (this.#story.services[name]?.after ?? []).flatMap(each => [each, ...this.#needs(each)])
  }

  #isUp(name: string): boolean {
    return this.#live.get(name) === 'ready' || this.#done.has(name)
  }

  #isHalfMigrated(name: string): boolean {
    return this.#nowMs < (this.#migratedAtMs.get(name) ?? 0)
  }
}

function play(story: Story, rules: typeof ask): void {
  let boot = new Boot(story, rules, false)
  for (const [action, pick] of story.actions) {
    boot.act(action, pick)
    if (boot.isOver) boot = new Boot(story, rules, boot.isComplete)
  }
  boot.settle()
}

it('no order of events repeats a migration, or lets half-migrated data commit (R25)', async () => {
  await fc.assert(
    fc.property(stories, each => play(each, ask)),
    { numRuns: propertyRuns(2000) }
  )
})

it.for<[Partial<typeof ask>, string]>([
  [{ selectProcessesToStopAfterMigration: () => 'all' }, 'a migration gets a second start'],
  [
    { decideStopForBackup: ({ execs }) => (execs.length > 0 ? 'refuse' : 'stop') },
    'a backup copies data that is being changed'
  ],
  [{ decideRestartScope: () => 'outdated' }, 'a restart interrupts a first start']
])('the search finds a planted mistake: $1', async ([mistake, breach]) => {
  const property = fc.property(stories, each => play(each, { ...ask, ...mistake }))
  const search = fc.assert(property, { numRuns: 2000, endOnFailure: true })
  await expect(search).rejects.toHaveProperty('cause.message', breach)
})
