import { createSeededRandom } from '@instar/simulator-runtime/internal'
import {
  createEdgeCaseMutator,
  createRealisticValueMutator,
  type EdgeCaseMutator,
  findValidatorLimits,
  type ValidatorLimits
} from '../arguments/edge-cases.js'
import { replaceNestedValues } from '../arguments/nested-values.js'
import {
  generateCallPools,
  listMethodCallPools,
  type ArgumentsByMethod,
  type CallPoolOptions,
  type MethodCallPool,
  type VersionCallPool
} from '../arguments/call-pools.js'
import { formatValueShort } from '../plain-values.js'
import { deriveHistorySeed, pickRandom, pickRandomInteger, pickWeighted, type Random } from '../random.js'
import { ReferenceObject } from '../reference/reference-object.js'
import { classOfRevision, type VersionsUnderTest } from '../versions.js'
import { CallChooser } from './call-chooser.js'
import {
  createEdgeCaseClock,
  createRegularUtcClock,
  defaultTimeZone,
  runInTimeZone,
  type HistoryClock
} from './clock.js'
import { surveyMethods } from './method-survey.js'
import { type OpeningCallSequence, OpeningCallsGenerator } from './opening-calls.js'
import {
  narrowPools,
  planRound,
  requiredHistoriesMin,
  roundHistoriesMin,
  wholeContractMethodsMax,
  type SliceVisit,
  type SurveyedMethod
} from './slices.js'
import {
  isLifecycleEvent,
  testCallerNames,
  VersionLifecycle,
  type CallStep,
  type HistoryStep,
  type LifecycleEvent,
  type TestHistory
} from './steps.js'
import { type CheckedCall, toCheckedCallKey } from '../reference/calls.js'

/**
 * For each size of generated test: the range for its number of steps, and the range for the percentage of steps that are events, such as
 * upgrades.
 */
const historySizes = {
  ordinary: { steps: [4, 45], events: [5, 25] },
  long: { steps: [120, 160], events: [3, 6] },
  // Tests with a large state have few steps, because each step is slow. Many of their steps are events, such as upgrades.
  large: { steps: [8, 12], events: [40, 50] }
} as const
/**
 * Most of the first tests are tours, so that even a short check covers each phase of the newest upgrade. A tour calls the commands of both
 * versions before and after the switch, and then rolls back.
 */
const isTour = (number: number): boolean => number < 20 && number % 3 !== 2
/** The range for the number of commands in each phase of a tour. */
const tourCommands = { min: 4, max: 12 } as const
type HistorySize = keyof typeof historySizes | 'tour'
/** Command counts for building large states, chosen to just exceed common page and batch sizes. */
const largeStateCommands = [130, 130, 300, 130, 1200]
const probesPerQuery = 6
/**
 * During this first fraction of a generated test, no command may end the login session, as a logout does. Most calls would fail after such
 * a command.
 */
const loggedInShare = 0.8
const noOpeningCalls: OpeningCallSequence = { steps: [], closingMethods: new Set(), withOpeningValues: call => call }

/** Generates sequences of calls and events for the checked versions. The same seed always gives the same sequence. */
export class HistoryGenerator {
  readonly pools: readonly VersionCallPool[]
  readonly #lineage: VersionsUnderTest
  readonly #seed: number
  readonly #limits: ValidatorLimits
  readonly #openings: readonly OpeningCallsGenerator[]
  /** The rounds that have been planned so far. Only a large contract has any. */
  readonly #rounds: SliceVisit[][] = []
  #survey: Promise<readonly SurveyedMethod[]> | undefined

  /**
   * Creates the generator of histories. The kind of a history, such as its size, depends only on its index. So checks with different seeds
   * or budgets run the same mix of kinds.
   *
   * @throws TypeError that names the methods whose arguments the author has to provide
   */
  constructor(lineage: VersionsUnderTest, given: ArgumentsByMethod, seed: number, options?: CallPoolOptions) {
    this.#lineage = lineage
    this.#seed = seed
    this.pools = generateCallPools(lineage, given, seed, options)
    this.#openings = this.pools.flatMap((pool, i) =>
      lineage.calls.get(i + 1)?.opening === undefined ? [] : [new OpeningCallsGenerator(i + 1, lineage, pool)]
    )
    this.#limits = findValidatorLimits(
      listMethodCallPools(this.pools).flatMap(({ calls, accepts }) =>
        calls.slice(0, 6).map(({ args }) => ({ args, accepts }))
      )
    )
  }

  /** Returns the number of histories after which the check has tried each part of the contract. */
  async countHistoriesPerRound(): Promise<number> {
    await this.#findVisit(0)
    return this.#rounds[0]?.length ?? roundHistoriesMin
  }

  /** Whether even the shortest check needs this history of the first round. */
  async isRequired(number: number): Promise<boolean> {
    return (await this.#findVisit(number)).isRequired
  }

  async generateHistory(number: number): Promise<TestHistory> {
    if (isTour((await this.#findVisit(number)).turn)) return this.#generateOfSize(number, 'tour')
    if (number % 20 !== 14) return this.#generateOfSize(number, number % 40 === 26 ? 'long' : 'ordinary')
    const turn = Math.floor(number / 20)
    const commands = largeStateCommands[turn % largeStateCommands.length] as number
    const large: LargeState = { commands, shape: turn % 2 === 0 ? 'wide' : 'deep' }
    const history = await this.#generateOfSize(number, 'large')
    const setup = await runInTimeZone(history.zone, async () => {
      const object = await ReferenceObject.create(classOfRevision(this.#lineage, 1), 1)
      return generateLargeStateCommands(
        large,
        object,
        this.pools[0] as VersionCallPool,
        history,
        createSeededRandom(deriveHistorySeed(~this.#seed, number))
      )
    })
    return { ...history, setup, steps: history.steps.filter(step => isLifecycleEvent(step) || !setup.includes(step)) }
  }

  /** Like {@link generateHistory}, but the result never has many steps or a large state. */
  generateShortHistory(number: number): Promise<TestHistory> {
    return this.#generateOfSize(number, 'ordinary')
  }

  /** Like {@link generateShortHistory}, but most of the first results are tours. */
  async generateTourOrShortHistory(number: number): Promise<TestHistory> {
    return this.#generateOfSize(number, isTour((await this.#findVisit(number)).turn) ? 'tour' : 'ordinary')
  }

  async #findVisit(number: number): Promise<SliceVisit> {
    if (this.pools.every(each => each.commands.length + each.queries.length <= wholeContractMethodsMax))
      return { turn: number, isRequired: number < requiredHistoriesMin }
    const methods = await (this.#survey ??= runInTimeZone(defaultTimeZone, () => this.#surveyMethods()))
    for (let [round, at] = [0, number]; ; round++) {
      const visits = (this.#rounds[round] ??= planRound(
        methods,
        round,
        createSeededRandom(deriveHistorySeed(this.#seed, ~round))
      ))
      const visit = visits[at]
      if (visit !== undefined) return visit
      at -= visits.length
    }
  }

  async #surveyMethods(): Promise<readonly SurveyedMethod[]> {
    const { zone, firstMs: now } = createRegularUtcClock()
    const opened = await this.#openings[0]?.generateSequence(now, createSeededRandom(0))
    const { steps, headers, withOpeningValues } = opened ?? noOpeningCalls
    const first = { now, seed: 0, caller: testCallerNames[0], headers }
    const opening = { start: 1, zone, first, setup: [], steps, isFixed: false, probes: [], withOpeningValues }
    return surveyMethods(this.#lineage, this.pools, opening)
  }

  #chooseEdgeCases(number: number, random: Random): EdgeCaseMutator {
    if (number % 2 === 1) return createEdgeCaseMutator((number - 1) / 2, this.#limits, random)
    return number % 10 === 8 ? createRealisticValueMutator((number - 8) / 10, this.#limits, random) : args => args
  }

  async #generateOfSize(number: number, size: HistorySize): Promise<TestHistory> {
    const random = createSeededRandom(deriveHistorySeed(this.#seed, number))
    const clock = number % 3 === 2 ? createEdgeCaseClock(random) : createRegularUtcClock()
    const start = pickStart(this.#lineage.versions.length, size, random)
    const opening = this.#pickOpening(new VersionLifecycle(this.#lineage, start), random)
    const opened = opening
      ? await runInTimeZone(clock.zone, () => opening.generateSequence(clock.firstMs, random))
      : noOpeningCalls
    const { slice } = await this.#findVisit(number)
    const history = buildHistory(this.#lineage, narrowPools(this.pools, slice), size, {
      random,
      start,
      opened,
      edgeCases: this.#chooseEdgeCases(number, random),
      clock,
      hasManyCallers: number % 7 >= 5,
      focus: undefined
    })
    return { ...history, slice }
  }

  /**
   * Picks which version's opening calls, such as a login, begin a test. It prefers the newest version that is served at the start. If no
   * served version has opening calls, it sometimes picks a later version. The test must then first advance to that version.
   */
  #pickOpening(life: VersionLifecycle, random: Random): OpeningCallsGenerator | undefined {
    const openings = this.#openings.filter(({ version }) => version >= life.low)
    const served = openings.findLast(({ version }) => version <= life.high)
    return served ?? (openings.length > 0 && random() < 0.7 ? openings[0] : undefined)
  }
}

function withoutCommands(pool: VersionCallPool, methods: ReadonlySet<string>): VersionCallPool {
  const commands = pool.commands.filter(({ method }) => !methods.has(method))
  return commands.length === 0 ? pool : { ...pool, commands }
}

/** The random choices that all calls of one generated test share. */
interface HistoryChoices {
  readonly random: Random
  readonly start: number
  readonly opened: OpeningCallSequence
  readonly edgeCases: EdgeCaseMutator
  readonly clock: HistoryClock
  readonly hasManyCallers: boolean
  /** A value that many calls use as their first argument. Most mistakes show only when several calls use the same value. */
  focus: string | undefined
}

function buildHistory(
  lineage: VersionsUnderTest,
  pools: readonly VersionCallPool[],
  size: HistorySize,
  choices: HistoryChoices
): TestHistory {
  const { random, clock, start, opened } = choices
  const life = new VersionLifecycle(lineage, start)
  const steps: HistoryStep[] = []
  const take = (event: LifecycleEvent): void => {
    if (!life.canApply(event)) return
    life.apply(event)
    steps.push(event)
  }
  const advance = (): void => take(life.before === undefined ? { event: 'upgrade', by: 1 } : { event: 'commit' })
  while (life.high < (opened.steps[0]?.call.version ?? 1)) {
    if (life.canApply({ event: 'introduce' }) && random() < 0.7) take({ event: 'introduce' })
    else advance()
  }
  steps.push(...opened.steps)
  const openPools = pools.map(pool => withoutCommands(pool, opened.closingMethods))
  const draft = { life, steps, take, pools, openPools }
  if (size === 'tour') addTourSteps(draft, choices)
  else addRandomSteps(draft, size, choices)
  // Tests with many steps or a large state are rare. End them with an upgrade to the newest version, so that each exercises every
  // transform.
  while (size !== 'ordinary' && life.current < pools.length) advance()
  // End with a rollback if possible, to check that the old code can read what the new code wrote.
  take({ event: 'rollBack' })
  const first = { now: clock.firstMs, seed: 0, caller: testCallerNames[0], headers: opened.headers }
  const probes = generateProbes(pools, choices)
  const { withOpeningValues } = opened
  return { start, zone: clock.zone, first, setup: [], steps, isFixed: false, probes, withOpeningValues }
}

/** The steps of a generated test so far. */
interface HistoryDraft {
  readonly life: VersionLifecycle
  readonly steps: HistoryStep[]
  /** Appends an event, if it is possible now. */
  readonly take: (event: LifecycleEvent) => void
  readonly pools: readonly VersionCallPool[]
  /** The pools without the commands that end the login session. */
  readonly openPools: readonly VersionCallPool[]
}

function addRandomSteps(
  { life, steps, take, pools, openPools }: HistoryDraft,
  size: keyof typeof historySizes,
  choices: HistoryChoices
): void {
  const { random, opened } = choices
  const inRange = ([min, max]: readonly [number, number]): number => pickRandomInteger(min, max, random)
  const length = opened.steps.length + inRange(historySizes[size].steps)
  const eventShare = inRange(historySizes[size].events) / 100
  // Some generated tests call only one version. These tests find simulation objects that lose data written by their own callers.
  const only = size === 'ordinary' && random() < 0.15 ? pickRandomInteger(1, pools.length, random) : undefined
  // Half of the tests begin with calls, before any event. Without those calls, the author's transforms would mostly see an empty state.
  const firstCalls = size === 'ordinary' && random() < 0.5 ? length / 3 : 0
  while (steps.length < length) {
    // While only one version is served, make events such as upgrades more likely, because most mistakes show only when two versions are served.
    const share = life.high === life.low ? 3 * eventShare : eventShare
    const versions = listServedVersions(life, only)
    if (versions.length === 0 || (steps.length >= firstCalls && random() < share)) take(pickEvent(life, random))
    else {
      const moment = pickMoment(choices)
      const allowed = steps.length < loggedInShare * length ? openPools : pools
      steps.push({ ...pickStepCalls(allowed, life, versions, choices), moment })
    }
  }
}

function addTourSteps({ life, steps, take, openPools }: HistoryDraft, choices: HistoryChoices): void {
  const { random } = choices
  const [old, next] = [life.start, openPools.length]
  const call = (pool: MethodCallPool | undefined, goal?: CallStep['goal']): void => {
    if (pool === undefined) return
    const calls = maybeAddConcurrentQuery(pickCall(pool, choices), openPools, life, choices)
    steps.push({ ...calls, moment: pickMoment(choices), goal })
  }
  /** Lists the commands of a version in a random order. Repeats them if there are few. */
  const listCommands = (version: number): readonly MethodCallPool[] => {
    const commands = life.serves(version) ? (openPools[version - 1]?.commands ?? []) : []
    const rounds = commands.length === 0 ? 0 : Math.ceil(tourCommands.min / commands.length)
    const ranked = Array.from({ length: rounds }, () => commands.map(pool => ({ pool, rank: random() }))).flat()
    return ranked
      .sort((a, b) => a.rank - b.rank)
      .slice(0, tourCommands.max)
      .map(each => each.pool)
  }
  for (const pool of listCommands(old)) call(pool)
  for (const pool of listCommands(old)) call(pool, 'growth')
  take({ event: 'introduce' })
  for (const pool of [...listCommands(next), ...listCommands(old)]) call(pool)
  // Random commands often leave an empty state, on which every transform is right.
  for (const pool of listCommands(old).slice(0, tourCommands.min)) call(pool, 'growth')
  take({ event: 'upgrade', by: 1 })
  const news = listCommands(next)
  for (const pool of news) call(pool)
  const withNewData = news.flatMap(({ newCalls: calls = [], ...pool }) =>
    calls.length === 0 ? [] : { ...pool, calls }
  )
  for (const pool of listCommands(old)) {
    // Let a new client write first, because an earlier command may have removed the data that only the new version has.
    call(
      withNewData.find(each => each.method === pool.method) ??
        pickRandom(withNewData.length > 0 ? withNewData : news, random)
    )
    call(pool, 'writeBack')
  }
  take({ event: 'crash' })
}

function pickMoment({ clock, random, hasManyCallers, opened }: HistoryChoices): CallStep['moment'] {
  return {
    now: clock.next(),
    seed: random(),
    caller: hasManyCallers ? pickRandom(testCallerNames, random) : testCallerNames[0],
    headers: opened.headers
  }
}

/** Picks the version at which the tested object starts. The object also serves all older versions, like a peer that joins late. */
function pickStart(newest: number, size: HistorySize, random: Random): number {
  if (size === 'large') return 1
  if (size === 'tour') return Math.max(newest - 1, 1)
  const chance = random()
  if (size === 'ordinary' && chance < 0.12) return newest
  // Often start at the version before the newest, because the author mainly wants to test the last upgrade. If there are many versions, a
  // test that starts at version 1 rarely gets that far.
  return chance < 0.55 ? Math.max(newest - 1, 1) : 1
}

function listServedVersions(life: VersionLifecycle, only: number | undefined): readonly number[] {
  const all = Array.from({ length: life.high - life.low + 1 }, (_, i) => life.low + i)
  return only === undefined ? all : all.filter(version => version === only)
}

function pickEvent(life: VersionLifecycle, random: Random): LifecycleEvent {
  const isAhead = life.high > life.current
  const weights: Array<[number, LifecycleEvent]> = [
    [4, { event: 'introduce' }],
    [0.7, { event: 'withdraw' }],
    [isAhead ? 3 : 0.7, { event: 'upgrade', by: 1 }],
    [0.7, { event: 'upgrade', by: 2 }],
    [1.5, { event: 'rollBack' }],
    [2, { event: 'commit' }],
    [0.7, { event: 'retire' }],
    [0.7, { event: 'restart' }],
    [1, { event: 'crash' }]
  ]
  return pickWeighted(
    weights.filter(([, event]) => life.canApply(event)),
    random
  )
}

const focusedShare = 0.6

function pickStepCalls(
  pools: readonly VersionCallPool[],
  life: VersionLifecycle,
  versions: readonly number[],
  choices: HistoryChoices
): Omit<CallStep, 'moment'> {
  const { random } = choices
  const pool = pools[pickRandom(versions, random) - 1] as VersionCallPool
  const isCommand = pool.queries.length === 0 || (pool.commands.length > 0 && random() < 0.85)
  const call = pickCall(pickRandom(isCommand ? pool.commands : pool.queries, random), choices)
  return isCommand ? maybeAddConcurrentQuery(call, pools, life, choices) : { call }
}

function maybeAddConcurrentQuery(
  call: CheckedCall,
  pools: readonly VersionCallPool[],
  life: VersionLifecycle,
  choices: HistoryChoices
): Omit<CallStep, 'moment'> {
  const { random } = choices
  if (random() > 0.2) return { call }
  const { queries } = pools[pickRandom(listServedVersions(life, undefined), random) - 1] as VersionCallPool
  return queries.length === 0 ? { call } : { call, beside: pickCall(pickRandom(queries, random), choices) }
}

function generateProbes(pools: readonly VersionCallPool[], choices: HistoryChoices): readonly CheckedCall[] {
  return pools.flatMap(({ queries }) =>
    queries.flatMap(pool => {
      const distinct = new Map<string, CheckedCall>()
      for (let i = 0; i < 3 * probesPerQuery && distinct.size < probesPerQuery; i++) {
        const call = pickCall(pool, choices)
        distinct.set(toCheckedCallKey(call), call)
      }
      return [...distinct.values()]
    })
  )
}

function pickCall({ calls, accepts }: MethodCallPool, choices: HistoryChoices): CheckedCall {
  const { random, focus, edgeCases } = choices
  const focused = random() < focusedShare ? calls.filter(({ args }) => formatValueShort(args[0]) === focus) : []
  const call = pickRandom(focused.length === 0 ? calls : focused, random)
  if (call.args.length > 0 && (focus === undefined || random() < 0.1)) choices.focus = formatValueShort(call.args[0])
  return choices.opened.withOpeningValues({ ...call, args: edgeCases(call.args, accepts) }, accepts, random)
}

interface LargeState {
  /** The number of commands that build the state. */
  readonly commands: number
  /**
   * A `wide` state has many top-level keys, such as many chat rooms. A `deep` state has many items under one key, such as one room's
   * messages.
   */
  readonly shape: 'wide' | 'deep'
}

/** After this many commands in a row that added nothing, the state counts as full. */
const missesMax = 40
const stateBytesMax = 512 * 1024

/**
 * Returns commands of version 1 that build a large state. The list begins with the opening calls of version 1, such as a login. The
 * function then tries commands whose arguments it makes unique with a counter, and keeps those that enlarge the state. It stops early if
 * the state no longer grows.
 *
 * @param object the class of version 1 in its initial state. The commands modify this state.
 */
async function generateLargeStateCommands(
  { commands, shape }: LargeState,
  object: ReferenceObject,
  whole: VersionCallPool,
  history: TestHistory,
  random: Random
): Promise<readonly CallStep[]> {
  const [pool = whole] = narrowPools([whole], history.slice)
  const chooser = new CallChooser([whole], history, () => object)
  const weights = new Map(pool.commands.map(each => [each, 1]))
  const kept = history.steps.flatMap(step =>
    !isLifecycleEvent(step) && step.isOpening && step.call.version === 1 ? [step] : []
  )
  for (const { call, moment } of kept) chooser.recordCall(call, await object.call(call.method, call.args, moment))
  // The commands normally run one second apart, and end at the test's start time. But opening calls run first, and at that start time. So
  // if there are any, run all commands at the start time too. Otherwise the clock would move backwards.
  const pauseMs = kept.length === 0 ? 1000 : 0

  async function tryToGrowState(ordinary: CheckedCall): Promise<boolean> {
    const moment = { ...history.first, now: history.first.now - (commands - kept.length) * pauseMs, seed: random() }
    const bytesBefore = object.state.bytes
    for (const call of chooser.generateVariants(ordinary, random, 4)) {
      const copy = object.copy()
      const answer = await copy.call(call.method, call.args, moment)
      const { bytes } = copy.state
      if (bytes <= bytesBefore || bytes > stateBytesMax) continue
      object.setState(copy.state)
      chooser.recordCall(call, answer)
      kept.push({ call, moment })
      return true
    }
    return false
  }

  // Most commands call the same method, so that a single collection becomes large.
  let favourite: MethodCallPool | undefined
  for (let misses = 0; weights.size > 0 && kept.length < commands && misses < missesMax;) {
    const choices = [...weights].map(([each, weight]) => [each === favourite ? 40 * weight : weight, each] as const)
    const method = pickWeighted(choices, random)
    const call = createNumberedCall(method, kept.length, shape === 'deep' && misses < 10, random)
    const hasGrown = await tryToGrowState(history.withOpeningValues(call, method.accepts, random))
    weights.set(method, hasGrown ? 1 : (weights.get(method) ?? 1) / 2)
    if (hasGrown && kept.length <= 10) favourite = method
    misses = hasGrown ? 0 : misses + 1
  }
  return kept
}

/**
 * Returns a call whose strings and numbers differ from those of earlier calls.
 * @param isDeep if true, all calls with several arguments use the same first argument, so that their data accumulates under one key
 */
function createNumberedCall(
  { calls, accepts }: MethodCallPool,
  number: number,
  isDeep: boolean,
  random: Random
): CheckedCall {
  const call = pickRandom(calls, random)
  // Usually leave the first few calls unchanged. Later test steps use keys that have no number added, so the state must contain some of
  // those keys too.
  if (number < 5 && random() < 0.7) return call
  const letters = String(number).replace(/\d/g, digit => 'abcdefghij'.charAt(Number(digit)))
  const args = replaceNestedValues(call.args, accepts, ({ path, value }) => {
    if (isDeep && path[0] === 0 && call.args.length > 1) return path.length === 1 ? [calls[0]?.args[0]] : []
    if (typeof value === 'number') return [value + number]
    if (typeof value !== 'string') return []
    return [`${value}${number}`, letters + value, `${value.slice(0, -letters.length)}${number}`]
  })
  return { ...call, args }
}
