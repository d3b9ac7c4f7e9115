import { createSeededRandom } from '@instar/simulator-runtime/internal'
import { RecentCallCache } from '../arguments/earlier-calls.js'
import {
  isList,
  isPlainObject,
  listNestedValues,
  withValueAtPath,
  type ArgumentList,
  type ArgumentsPredicate
} from '../arguments/nested-values.js'
import { listMethodCallPools, type MethodCallPool, type VersionCallPool } from '../arguments/call-pools.js'
import type { FieldErasureChecker } from '../derived/write-back.js'
import { formatValueInFull } from '../plain-values.js'
import { pickRandom, type Random } from '../random.js'
import {
  isErrorResponse,
  type CallResponse,
  type ReferenceObject,
  type TestRequestContext
} from '../reference/reference-object.js'
import { secondMemberId } from '../versions.js'
import { narrowPools } from './slices.js'
import type { CallStep, TestHistory } from './steps.js'
import { areSameResponses, type CheckedCall, toCheckedCallKey } from '../reference/calls.js'

/** Returns an instance of a version's class, loaded with the expected state. Returns `undefined` if that state is unknown. */
type ReferenceObjectLookup = (version: number) => ReferenceObject | undefined

const attemptsPerCall = 12
const attemptsPerProbe = 4
/**
 * How many probes to add after a call and after an event. Both counts apply to each query method. Beyond `keptCount`, the oldest probes are
 * dropped. An event such as an upgrade can change every entry, so it needs more probes than a call.
 */
const addedProbes = { call: { addedCount: 1, keptCount: 2 }, event: { addedCount: 5, keptCount: 7 } } as const

/**
 * Fills the arguments of generated calls with values from earlier calls, while a test runs. A contract does not say which returned id fits
 * which argument. So the chooser tries combinations on a copy of the expected state, and prefers a call that has an effect.
 */
export class CallChooser {
  readonly #pools: readonly VersionCallPool[]
  readonly #methods: readonly MethodCallPool[]
  readonly #queries: ReadonlySet<MethodCallPool>
  readonly #history: TestHistory
  readonly #objectOf: ReferenceObjectLookup
  readonly #earlier = new RecentCallCache()
  readonly #addedProbes = new Map<MethodCallPool, readonly CheckedCall[]>()
  /** The queries that fetch the later pages of paginated results. They run once, after an event such as an upgrade. */
  #pages: readonly CheckedCall[] = []

  constructor(pools: readonly VersionCallPool[], history: TestHistory, objectOf: ReferenceObjectLookup) {
    const used = narrowPools(pools, history.slice)
    this.#pools = pools
    this.#methods = listMethodCallPools(used)
    this.#queries = new Set(used.flatMap(each => each.queries))
    this.#history = history
    this.#objectOf = objectOf
  }

  /** The queries that check the state after each step: those generated with the test, plus those built from recent calls. */
  get probes(): readonly CheckedCall[] {
    return [...this.#history.probes, ...[...this.#addedProbes.values()].flat(), ...this.#pages]
  }

  recordCall(call: CheckedCall, response: CallResponse): void {
    // A test with `isFixed` must replay its calls unchanged, so do not collect values to reuse as arguments.
    if (this.#history.isFixed || this.#pages.includes(call)) return
    this.#earlier.add(call, response, this.#pools[call.version - 1]?.queries.includes(this.#poolOf(call)) !== true)
  }

  /**
   * Chooses the caller of a step. Some calls may succeed only if another member makes them. So if the call fails for the planned caller but
   * succeeds for the test's second member, that member usually becomes the caller.
   */
  async chooseCaller(step: CallStep): Promise<CallStep> {
    const { call, moment } = step
    const object = this.#objectOf(call.version)
    if (this.#history.isFixed || object === undefined || moment.seed < 0.3) return step
    const fromMember = { ...moment, caller: secondMemberId }
    const fails = async (at: TestRequestContext) =>
      isErrorResponse(await object.copy().call(call.method, call.args, at))
    return (await fails(moment)) && !(await fails(fromMember)) ? { ...step, moment: fromMember } : step
  }

  /**
   * Chooses the call to make for a test step. If `writeBack` is given, the call is often an old client's command that writes back a record
   * from an earlier read (read-modify-write).
   */
  async choose({ call, moment, isOpening, goal }: CallStep, writeBack?: FieldErasureChecker): Promise<CheckedCall> {
    const random = createSeededRandom(moment.seed)
    const chance = random()
    if (this.#history.isFixed || isOpening === true) return call
    if (goal === 'growth') return this.#findGrowingCommand(call, moment, random)
    if ((goal === 'writeBack' || chance > 0.5) && writeBack !== undefined) {
      const all = this.#methods.filter(each => each.version === call.version && !this.#queries.has(each))
      const sample = (pool: MethodCallPool): CheckedCall =>
        random() < 0.7 ? this.#sample(pool, random) : this.#reuseEarlierValues(this.#sample(pool, random), random)
      const found = await writeBack.findErasingCall(goal === 'writeBack' ? [this.#poolOf(call)] : all, sample, random)
      if (found !== undefined) return found
    }
    // Sometimes keep the call unchanged. Calls with no effect, such as a call with an unknown id, also reveal mistakes.
    if (chance < 0.25) return call
    if (chance < 0.4) return this.#reuseEarlierValues(call, random)
    const object = this.#objectOf(call.version)
    if (object === undefined) return chance < 0.7 ? this.#reuseEarlierValues(call, random) : call
    if (this.#queries.has(this.#poolOf(call))) return this.#findQuery(call, attemptsPerCall, moment, random)
    for (const each of this.generateVariants(call, random)) {
      const copy = object.copy()
      await copy.call(each.method, each.args, moment)
      if (!copy.state.equals(object.state)) return each
    }
    return call
  }

  /** Returns a command that enlarges the state: the planned one, or else another of the test's commands at that version. */
  async #findGrowingCommand(planned: CheckedCall, moment: TestRequestContext, random: Random): Promise<CheckedCall> {
    const object = this.#objectOf(planned.version)
    if (object === undefined) return planned
    const others = this.#history.steps.flatMap(step =>
      'call' in step && step.call.version === planned.version && step.isOpening !== true ? step.call : []
    )
    const candidates = [
      ...this.generateVariants(planned, random, 4),
      ...Array.from({ length: attemptsPerCall }, () => pickRandom(others, random))
    ]
    for (const call of candidates) {
      const copy = object.copy()
      await copy.call(call.method, call.args, moment)
      if (copy.state.bytes > object.state.bytes) return call
    }
    return planned
  }

  /** Yields a call, and then distinct variants of it whose arguments come from earlier calls. */
  *generateVariants(call: CheckedCall, random: Random, attempts = attemptsPerCall): Generator<CheckedCall> {
    yield call
    const tried = new Set([toCheckedCallKey(call)])
    for (let i = 0; i < attempts; i++) {
      const variant = this.#reuseEarlierValues(call, random)
      const key = toCheckedCallKey(variant)
      if (!tried.has(key)) yield variant
      tried.add(key)
    }
  }

  /** Builds new probes from the values of recent calls. The oldest probes that this method built earlier are dropped. */
  async renewProbes(
    after: 'call' | 'event',
    serves: (version: number) => boolean,
    moment: TestRequestContext
  ): Promise<void> {
    if (this.#history.isFixed) return
    const random = createSeededRandom(1 - moment.seed)
    this.#pages = []
    const known = new Set(this.probes.map(toCheckedCallKey))
    for (const pool of this.#queries) {
      if (!serves(pool.version)) continue
      const added = [...(this.#addedProbes.get(pool) ?? [])]
      for (let i = 0; i < addedProbes[after].addedCount; i++) {
        const ordinary = this.#sample(pool, random)
        const probe = await this.#findQuery(ordinary, attemptsPerProbe, moment, random, known)
        if (known.has(toCheckedCallKey(probe))) continue
        known.add(toCheckedCallKey(probe))
        added.push(probe)
      }
      this.#addedProbes.set(pool, added.slice(-addedProbes[after].keptCount))
      if (after === 'event') this.#pages = [...this.#pages, ...(await this.#listLaterPageCalls(pool, moment))]
    }
  }

  async #listLaterPageCalls(pool: MethodCallPool, moment: TestRequestContext): Promise<readonly CheckedCall[]> {
    const { version, method, accepts } = pool
    const object = this.#objectOf(version)
    if (object === undefined) return []
    const first = this.#sample(pool, createSeededRandom(moment.seed))
    const pages = await findLaterPageArguments(first.args, accepts, args => object.call(method, args, moment))
    return pages.map(args => ({ version, method, args }))
  }

  /**
   * Searches for new arguments for a query. With them, the query must succeed, and its result must differ from the original result. Returns
   * the original query if no such arguments are found.
   */
  async #findQuery(
    query: CheckedCall,
    attempts: number,
    moment: TestRequestContext,
    random: Random,
    known?: ReadonlySet<string>
  ): Promise<CheckedCall> {
    const object = this.#objectOf(query.version)
    let usual: CallResponse | undefined
    for (const each of this.generateVariants(query, random, attempts)) {
      if (each === query || known?.has(toCheckedCallKey(each)) === true) continue
      if (object === undefined) return each
      usual ??= await object.call(query.method, query.args, moment)
      const response = await object.call(each.method, each.args, moment)
      if (!isErrorResponse(response) && !areSameResponses(response, usual)) return each
    }
    return query
  }

  #reuseEarlierValues(call: CheckedCall, random: Random): CheckedCall {
    const { accepts } = this.#poolOf(call)
    const args = this.#earlier.reuseValues(call.args, accepts, random)
    return args === call.args ? call : this.#history.withOpeningValues({ ...call, args }, accepts, random)
  }

  #sample({ calls, accepts }: MethodCallPool, random: Random): CheckedCall {
    return this.#history.withOpeningValues(pickRandom(calls, random), accepts, random)
  }

  #poolOf({ version, method }: CheckedCall): MethodCallPool {
    const isCalled = (each: MethodCallPool): boolean => each.version === version && each.method === method
    // An opening call may lie outside the slice.
    return (this.#methods.find(isCalled) ?? listMethodCallPools(this.#pools).find(isCalled)) as MethodCallPool
  }
}

const pagesMax = 6
const attemptsPerPage = 12

/**
 * Pages through a query as a client would, and returns the arguments of each page after the first. A contract does not say which value is
 * the cursor. So this function tries each value of a result in each argument, and continues with the call that returns the most new items.
 */
async function findLaterPageArguments(
  first: ArgumentList,
  accepts: ArgumentsPredicate,
  ask: (args: ArgumentList) => Promise<CallResponse>
): Promise<readonly ArgumentList[]> {
  const seen = new Set<string>()
  const pageAt = async (args: ArgumentList) => {
    const response = await ask(args)
    const value = isErrorResponse(response) ? undefined : response.value
    const items = (isPlainObject(value) ? Object.values(value) : [value]).filter(isList).flat()
    return { args, value, news: items.map(formatValueInFull).filter(item => !seen.has(item)) }
  }
  const pages: ArgumentList[] = []
  for (let page = await pageAt(first); page.news.length > 0 && pages.length < pagesMax;) {
    const { args, value, news } = page
    for (const item of news) seen.add(item)
    const paths = [...listNestedValues(args).map(({ path }) => path), [args.length]]
    const candidates = listCursorCandidates(value).flatMap(cursor =>
      paths.map(path => withValueAtPath(args, path, cursor))
    )
    const tried = await Promise.all(candidates.filter(accepts).slice(0, attemptsPerPage).map(pageAt))
    const [best] = tried.sort((a, b) => b.news.length - a.news.length)
    if (best === undefined || best.news.length === 0) break
    pages.push(best.args)
    page = best
  }
  return pages
}

/**
 * Lists the values of a result that may be a pagination cursor: first the fields next to its lists, then the values in the last item of
 * each list.
 */
function listCursorCandidates(value: unknown): readonly unknown[] {
  if (isList(value)) return listCursorCandidates(value.at(-1))
  if (!isPlainObject(value)) return value === undefined || value === null ? [] : [value]
  const members = Object.values(value).sort((a, b) => Number(isList(a)) - Number(isList(b)))
  return [...members.flatMap(listCursorCandidates), value]
}
