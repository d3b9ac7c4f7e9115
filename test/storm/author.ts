// The simulated author in the storm. It generates code, passes it to the real planner of `release`, `promote` and `revert`, and answers the
// planner's questions truthfully.
import {
  classesAtVersion,
  findInstarUpdate,
  InstarError,
  isVersionInChannel,
  newestVersionInChannel,
  omitUndefined,
  revertHaltReasonPrefix,
  sha256Hex,
  type ClassUpgrade,
  type Descriptor,
  type Strategy
} from '@instar/formats'
import {
  chooseReleaseAncestry,
  describeVersionHalt,
  draftPromotion,
  draftRelease,
  draftRevert,
  findRevertTarget,
  hashContract,
  listChannelsToRevert,
  listReleaseParents,
  migrationStepWildcard,
  stripUpgradeCode,
  UnansweredQuestionsError,
  type BuiltClass,
  type PlannerContext,
  type ReleaseDraft,
  type ReleaseSettings,
  type ReleaseSource,
  type RevertDataChoice,
  type SourceVersionOptions,
  listProgramSettingChanges
} from '@instar/planner'
import { classUpgrade, descriptor } from '../../packages/formats/test/descriptors.js'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { PromiseBreach } from './promises.js'
import {
  applyStepEdit,
  buildContract,
  className,
  hasAllMethods,
  mergeBranches,
  toBuiltClass,
  toBuiltProgram,
  type AuthorSources,
  type ContractIdentity,
  type repeatedModules,
  type stepEdits
} from './sources.js'
import { minuteMs, type ReleaseCode, type World } from './world.js'

/** What the author changes in a release, and the options of the command. */
export interface ReleaseChange
  extends
    Pick<ReleaseCode, 'flaw' | 'flawAt'>,
    Partial<Pick<ReleaseSettings, 'deadline' | 'health' | 'stable' | 'retireAfter'>> {
  /**
   * Whether the release adds a migration step to a program, or a transform to a class. In a network without channels, the contract of the
   * class changes too.
   */
  readonly migrates?: boolean
  readonly edit?: (typeof stepEdits)[number] | undefined
  /**
   * In a network without channels, adds a command-line flag to a program, or makes a class upgrade a twin. In a network with channels,
   * gives a migrating class a new contract.
   */
  readonly hasExtra?: boolean
  /** Whether the release adds a method to a class. Ignored if `migrates` is set. */
  readonly extends?: boolean | undefined
  /** Releases the last upgrade of a class again, with a corrected class. Ignored if the sources have changed since, or if `migrates` is set. */
  readonly repeats?: (typeof repeatedModules)[number] | undefined
  readonly back?: 'exact' | 'none' | undefined
  readonly schedule?: 'eager' | 'manual' | 'rolling' | Strategy | undefined
  readonly channel?: string | undefined
}

/** The options that the author adds to a release when an error or a status suggests them. */
export interface ExtraReleaseOptions extends SourceVersionOptions {
  /** Whether the author restores the step files that it has deleted. */
  readonly hasAllFiles?: boolean
}

/** The sources of a release, with a function that drafts the release from them. */
interface PreparedRelease {
  readonly sources: AuthorSources
  /** Present if the release's main module has a new transform. */
  readonly upgrade?: WrittenUpgrade | undefined
  readonly draft: (options: SourceVersionOptions) => Promise<ReleaseDraft>
}

/** What the author has written for an upgrade with a transform. */
interface WrittenUpgrade {
  readonly old: ContractIdentity
  readonly code: ReleaseCode
  readonly isTwin: boolean
  readonly entry: string
}

const dayMs = 1440 * minuteMs

export class SimulatedAuthor {
  readonly #world: World
  readonly #isProgram: boolean
  readonly #hasChannels: boolean
  /** The versions whose halt came from `instar revert`. */
  readonly reverted = new Set<number>()
  #lastId = 0
  /** The last published upgrade with a new transform. Each repetition starts from it, so it keeps either the file name or the code. */
  #lastConversion: PreparedRelease | undefined
  /** The errors with which the planner rejected attempts of the last release or promotion. `hints` holds the hints of the accepted draft. */
  refusals: InstarError[] = []
  hints: readonly string[] = []
  /** The changed settings that the plan of the accepted draft shows. */
  settings: ReturnType<typeof listProgramSettingChanges> = []
  /**
   * Called for each release with its descriptor, the run command in the author's sources, and whether the author explicitly chose the
   * versions that it supersedes.
   */
  onRelease: ((published: Descriptor, run: readonly string[], isChosen: boolean) => void) | undefined
  /** Alters the planner's view of the network. Only a test that plants a bug uses this to change anything. */
  distort: (knowledge: PlannerContext) => PlannerContext = knowledge => knowledge

  constructor(world: World, isProgram: boolean, hasChannels: boolean) {
    this.#world = world
    this.#isProgram = isProgram
    this.#hasChannels = hasChannels
  }

  /** Creates the network at a peer. */
  create(peer: SimulatedPeer): void {
    const run = ['./serve', '{data}']
    const files = this.#bundle({ id: 0, format: 0 })
    const program = { files: { any: files }, run, ready: '/', config: [] }
    const code = this.#isProgram ? ({ program, state: 'directory' } as const) : { bundle: files }
    this.#world.sources.set(1, { format: 0, run, folder: [], needs: [], reads: [] })
    this.#world.sign(
      peer,
      descriptor([], { classes: [classUpgrade(1, { ...code, contract: hashContract(buildContract(0)) })] })
    )
  }

  /** Whether the peer is up and has all signed documents. A release at a peer that lacks some would create a fork. */
  canWorkAt(peer: SimulatedPeer): boolean {
    const world = this.#world
    return (
      peer.isUp && peer.state.lineage !== undefined && world.machineOf(peer).documentsCount === world.documents.length
    )
  }

  /** Runs `instar release`. Returns the last error if the author has to give up. */
  release(peer: SimulatedPeer, change: ReleaseChange, advice: ExtraReleaseOptions = {}): Promise<string | undefined> {
    const id = ++this.#lastId
    const channel = [change.channel ?? 'stable']
    return this.#publish(peer, { channel, ...advice }, options =>
      this.#write(id, change, options, this.knowledge(peer))
    )
  }

  /** Runs `instar promote` for the newest version of another channel. */
  promote(peer: SimulatedPeer, from: string, to: string): Promise<string | undefined> {
    const version = newestVersionInChannel(this.#world.log, from) ?? 1
    return this.#publish(peer, { channel: [to] }, options => {
      const knowledge = this.knowledge(peer)
      return {
        sources: { ...this.#world.sourcesAt(version), reads: this.#readBy([version, ...(options.reads ?? [])]) },
        draft: given => draftPromotion(version, { ...this.terms({}), ...given }, knowledge)
      }
    })
  }

  /** Runs `instar revert`. Returns its error message if it fails. */
  async revert(peer: SimulatedPeer, on: RevertDataChoice | undefined): Promise<string | undefined> {
    for (const channel of listChannelsToRevert(this.#world.log)) {
      const error = await this.#revertIn(channel, peer, on)
      if (error !== undefined) return error
    }
    return undefined
  }

  async #revertIn(channel: string, peer: SimulatedPeer, on: RevertDataChoice | undefined): Promise<string | undefined> {
    const world = this.#world
    try {
      const target = findRevertTarget(this.knowledge(peer), on, channel)
      const {
        version,
        place: { mainBase, supersedes }
      } = target
      const halt = (): void => {
        const unload = world.log[version - 1]!.descriptor.classes.some(each => each.future !== undefined)
        world.sign(peer, { fact: 'halt', version, unload, reason: revertHaltReasonPrefix })
        this.reverted.add(version)
      }
      if (describeVersionHalt(world.status(peer), version) === undefined) halt()
      world.pass(5000)
      if (!this.canWorkAt(peer)) return 'The peer has stopped.'
      const result = await draftRevert(target, { ...this.terms({}), on }, this.knowledge(peer))
      if (result.outcome === 'done' && !this.reverted.has(version)) halt()
      if (result.outcome !== 'publish')
        return result.outcome === 'stays' ? `${result.error}. ${result.next}` : undefined
      // A superseded version that was itself a revert has the same code. The data that it was declared to read is therefore still readable.
      const accepted = supersedes.filter(each => on === 'current' || world.log[each - 1]!.descriptor.reverts)
      const reads = this.#readBy([mainBase, ...accepted])
      world.sources.set(result.draft.descriptor.version, { ...world.sourcesAt(mainBase), reads })
      world.sign(peer, result.draft.descriptor)
      return undefined
    } catch (thrown) {
      return expectInstarError(thrown).message
    }
  }

  /** Runs `instar release --instar`. */
  update(peer: SimulatedPeer, isBad: boolean): void {
    const release = `0.5.${++this.#lastId}`
    if (isBad) this.#world.badUpdates.add(release)
    const { nowMs, deadline, deadlineSpread } = this.terms({})
    const schedule = {
      strategy: { type: 'waves' } as const,
      deadlineSpreadMs: deadlineSpread,
      deadline: new Date(nowMs + deadline).toISOString()
    }
    const instar = { release, files: { 'linux-x64': sha256Hex(release) }, schedule, stableMs: minuteMs }
    this.#world.sign(
      peer,
      descriptor(this.#world.log, { classes: [], instar, createdAt: new Date(nowMs).toISOString() })
    )
  }

  terms({ back, health, schedule = { type: 'waves' }, ...times }: ReleaseChange): ReleaseSettings {
    const { deadline = 7 * dayMs, stable = minuteMs, retireAfter = dayMs } = times
    const strategies = {
      rolling: { type: 'rolling', maxUnavailable: 1 },
      eager: { type: 'eager' },
      manual: { type: 'manual' }
    } as const
    const strategy = typeof schedule === 'string' ? strategies[schedule] : schedule
    return {
      title: 'storm',
      notes: '',
      nowMs: this.#world.simulation.wallMs(),
      back,
      schedule: { strategy, bundles: [], hints: [] },
      deadline,
      deadlineSpread: 10 * minuteMs,
      stable,
      health,
      probation: 20_000,
      retireAfter
    }
  }

  knowledge(peer: SimulatedPeer): PlannerContext {
    const { log } = this.#world
    const at = (name: string, version: number) =>
      Promise.resolve(this.#published(classesAtVersion(log, version).get(name)!))
    return this.distort({ log, status: this.#world.status(peer), published: { at } })
  }

  /** Drafts and signs a release. After each rejection, retries with the options that the error suggests. */
  async #publish(
    peer: SimulatedPeer,
    advice: ExtraReleaseOptions,
    write: (options: ExtraReleaseOptions) => PreparedRelease
  ): Promise<string | undefined> {
    const tried = new Set<string>()
    const attemptOf = (options: ExtraReleaseOptions): string => JSON.stringify([options, this.#mustListConverters])
    this.refusals = []
    for (let options = advice; !tried.has(attemptOf(options));) {
      tried.add(attemptOf(options))
      let written: PreparedRelease | undefined
      try {
        options = this.#truthful(options, write(options).sources)
        written = write(options)
        const draft = await written.draft(options)
        const { descriptor } = draft
        this.hints = draft.hints
        this.settings = listProgramSettingChanges(draft, this.#world.status(peer))
        this.#world.sources.set(descriptor.version, written.sources)
        if (written.upgrade !== undefined) this.#lastConversion = written
        const isChosen = options.supersedes !== undefined || (options.from ?? []).some(each => !each.entry)
        this.onRelease?.(descriptor, written.sources.run, isChosen)
        this.#world.sign(peer, descriptor)
        return undefined
      } catch (thrown) {
        const refusal = expectInstarError(thrown)
        this.refusals.push(refusal)
        const answers =
          refusal instanceof UnansweredQuestionsError ? refusal.questions.map(each => each.answer) : undefined
        if (answers !== undefined) await assertSuggestedOptionsWork(written!, options, answers)
        options = answers
          ? withAnswers(options, answers)
          : mergeReleaseOptions(options, extractSuggestedOptions(refusal.message))
      }
    }
    return this.refusals.at(-1)!.message
  }

  /**
   * Corrects the suggested options where they would be false for these sources. The author can make a program read any data. For a class,
   * it replaces a false `--reads` with an upgrade module (`--from`).
   */
  #truthful(options: ExtraReleaseOptions, sources: AuthorSources): ExtraReleaseOptions {
    if (this.#isProgram)
      return options.had === undefined
        ? options
        : { ...options, had: { ...this.#earlierNames(sources), [migrationStepWildcard]: 'none' } }
    const { reads = [] } = options
    const unread = reads.filter(
      each => this.#lackedAt(each, sources).length > 0 || !hasAllMethods(sources, this.#world.sourcesAt(each))
    )
    return mergeReleaseOptions(
      { ...options, reads: reads.filter(each => !unread.includes(each)) },
      { from: unread.map(version => ({ version, entry: '<module>' })) }
    )
  }

  /** Returns the value of `--had`. It maps each renamed step to its original name, or to the version that ran it as `--migrate`. */
  #earlierNames({ folder }: AuthorSources): Record<string, string> {
    const names = folder.flatMap(({ id, name }) => {
      const [version, first] = [...this.#world.sources].find(([, each]) => each.needs.includes(id)) ?? []
      const isCommand = this.#world.log[(version ?? 1) - 1]!.descriptor.classes.some(each => each.program?.migrate)
      const earlier = isCommand ? String(version) : (first?.folder.find(each => each.id === id)?.name ?? name)
      return earlier === name ? [] : [[name, earlier] as const]
    })
    return Object.fromEntries(names)
  }

  /** Merges the newest sources of the release's channels, and makes the change. */
  #write(id: number, change: ReleaseChange, options: ExtraReleaseOptions, knowledge: PlannerContext): PreparedRelease {
    const { log, status } = knowledge
    const at = (version: number) => this.#world.sourcesAt(version)
    const place = chooseReleaseAncestry(log, status, options)
    const parents = listReleaseParents(place)
    const isKept = (version: number, channel: string) =>
      isVersionInChannel(log, version, channel) && !findInstarUpdate(log, version) && !this.reverted.has(version)
    const lines = Object.entries(place.channels ?? { stable: place.mainBase }).map(
      ([channel, base]) => log.findLast(({ version }) => isKept(version, channel))?.version ?? base
    )
    const isAgain = change.edit === 'again' && this.#isProgram
    const base = mergeBranches([...(isAgain ? this.reverted : []), ...place.includes, ...lines.toReversed()].map(at))
    const settled = parents.flatMap(each => at(each).needs)
    const files = mergeBranches([...this.#world.sources.values(), base]).folder.filter(each =>
      base.needs.includes(each.id)
    )
    // The code already includes the changes of all its channels. So if the planner asks for `--reads` of a parent version, the author
    // restores the step files.
    const hasAllFiles = options.hasAllFiles ?? options.reads?.some(each => parents.includes(each))
    const edit = hasAllFiles && change.edit === 'delete' ? undefined : change.edit
    const old = applyStepEdit(hasAllFiles || isAgain ? { ...base, folder: files } : base, edit, id, settled)
    const named = (options.from ?? []).filter(each => each.entry !== undefined).map(each => each.version)
    const hasExtra = change.hasExtra === true && !this.#hasChannels
    const sources: AuthorSources = {
      format: !this.#isProgram && change.migrates && (!this.#hasChannels || change.hasExtra) ? id : base.format,
      added: !this.#isProgram && change.extends && !change.migrates ? [...(base.added ?? []), id] : base.added,
      run: hasExtra && this.#isProgram ? [...base.run, `--flag-${id}`] : base.run,
      folder: [
        ...old.folder,
        ...(change.migrates && this.#isProgram ? [{ id, name: `${id}-step`, text: `${id}` }] : [])
      ],
      needs: [...old.needs, ...(change.migrates ? [id] : [])],
      reads: this.#readBy([...parents, ...named, ...(options.reads ?? [])])
    }
    const { format, added, folder } = sources
    const code = { id, format, added, folder, flaw: change.flaw, flawAt: change.flawAt }
    // The transform of a repair also makes the changes that only superseded versions have made. It omits those that its starting contract
    // already includes.
    const ofContract = [...this.#world.sources.values()].find(each => each.format === base.format)!.needs
    const own = sources.needs.filter(each => change.migrates && ![...settled, ...ofContract].includes(each))
    const repeated = this.#findUpgradeToRepeat(change, sources, settled)
    const { converts = own, transformHash = `${id}` } = repeated?.code ?? {}
    const upgrade: WrittenUpgrade = {
      old: repeated?.old ?? base,
      code: { ...code, converts, transformHash: change.repeats === 'up' ? `${id}` : transformHash },
      isTwin: repeated?.isTwin ?? hasExtra,
      entry: (change.repeats === 'copy' ? undefined : repeated?.entry) ?? `release-${id}.js`
    }
    const modules = [undefined, ...named].map(from => {
      if (this.#isProgram) return { ...this.#program(code, hasExtra ? sources.run : undefined), from }
      if (from === undefined) return this.#class(upgrade)
      const own = { ...code, converts: this.#lackedAt(from, sources), transformHash: `${id} from ${from}` }
      const lists = this.#mustListConverters && own.format === at(from).format ? upgrade : undefined
      return {
        ...this.#class({ old: at(from), code: own, isTwin: hasExtra, entry: `${id}-from-${from}.js` }, lists),
        from
      }
    })
    return {
      sources,
      upgrade: this.#isProgram || own.length === 0 ? undefined : upgrade,
      draft: given => draftRelease(modules, { ...this.terms(change), ...given }, knowledge)
    }
  }

  /**
   * Returns the last upgrade with a transform, if the author wants to release it again and it still fits the sources.
   * @param settled the conversions of the releases that this release does not supersede
   */
  #findUpgradeToRepeat(change: ReleaseChange, sources: AuthorSources, settled: readonly number[]) {
    const { upgrade, sources: earlier } = this.#lastConversion ?? {}
    if (change.repeats === undefined || upgrade === undefined || earlier === undefined) return undefined
    const isUnchanged = hasAllMethods(earlier, sources) && earlier.needs.join() === sources.needs.join()
    const isComplete = sources.needs.every(each => [...settled, ...upgrade.code.converts!].includes(each))
    return isUnchanged && isComplete ? upgrade : undefined
  }

  /** Returns the ids of the steps that may have run on the data of these versions. */
  #readBy(versions: readonly number[]): number[] {
    const all = this.#isProgram ? versions.map(each => this.#world.sourcesAt(each)) : []
    return [...new Set(all.flatMap(each => [...each.needs, ...each.reads]))]
  }

  /** Returns the changes that a transform must make to the state of version `start`, in the format of `ReleaseCode.converts`. */
  #lackedAt(start: number, { needs }: AuthorSources): number[] {
    const had = this.#world.sourcesAt(start).needs
    return [
      ...had.filter(each => !needs.includes(each)).map(each => -each),
      ...needs.filter(each => !had.includes(each))
    ]
  }

  #published({ bundle, program }: ClassUpgrade): BuiltClass {
    const code = this.#world.codes.get(bundle)
    if (program === undefined) {
      const { facts, ...module } = toBuiltClass(bundle, code!.format, code!.added)
      const transformHash = code!.converts?.length ? code!.transformHash : undefined
      return { ...module, facts: { ...facts, ...omitUndefined({ transformHash }) } }
    }
    const { facts, ...module } = toBuiltClass(bundle, 0)
    return stripUpgradeCode({
      ...module,
      facts: { ...facts, state: 'directory' },
      builtProgram: toBuiltProgram(program, [])
    })
  }

  #program(code: ReleaseCode, run: readonly string[] | undefined): ReleaseSource {
    const changed = { files: { any: this.#bundle(code) }, ...(run && { run: [...run] }) }
    return {
      entry: `release-${code.id}`,
      readProgram: earlier => Promise.resolve(toBuiltProgram({ ...earlier!, ...changed }, code.folder!))
    }
  }

  /** Whether the planner has asked the author to list the repair in the `simulations` of a correcting module. */
  get #mustListConverters(): boolean {
    return this.refusals.some(each => each.message.includes('simulations: [upgrade]'))
  }

  #class(written: WrittenUpgrade, lists?: WrittenUpgrade): ReleaseSource {
    const module = this.#module(written)
    const facts = { ...module.facts, ...(lists && { simulations: [this.#module(lists).facts] }) }
    return { entry: `release-${written.code.id}`, readModule: async () => ({ ...module, facts }) }
  }

  #module({ old, code, isTwin, entry }: WrittenUpgrade): BuiltClass {
    const module = toBuiltClass(this.#bundle(code, old), code.format, code.added)
    const upgrade = {
      kind: 'upgrade',
      oldClass: className,
      oldContract: buildContract(old.format, old.added),
      transform: 'whole',
      transformHash: code.transformHash!,
      ...(!isTwin && { stored: [] })
    } as const
    const ways = isTwin
      ? ({ future: 'twin', past: 'twin', transform: 'mapping' } as const)
      : ({ future: 'direct', past: 'direct' } as const)
    const compatible = hasAllMethods(code, old) && hasAllMethods(old, code)
    const isPlain = hasAllMethods(code, old) && code.converts!.length === 0
    const facts = isPlain ? module.facts : { ...module.facts, ...upgrade, ...(compatible ? { compatible } : ways) }
    return { ...module, built: { ...module.built, entry }, facts }
  }

  #bundle(code: ReleaseCode, { format, added = [] }: ContractIdentity = code): string {
    const bundle = sha256Hex(JSON.stringify([code, format, ...added]))
    this.#world.codes.set(bundle, code)
    return bundle
  }
}

/**
 * Checks promise B: a rejection lists all its questions at once. So its suggested command line must work, unless it has a placeholder that
 * the author must fill in.
 */
async function assertSuggestedOptionsWork(
  { draft }: PreparedRelease,
  options: ExtraReleaseOptions,
  answers: readonly ExtraReleaseOptions[]
): Promise<void> {
  if (answers.some(each => Object.keys(each).length === 0 || JSON.stringify(each).includes('<'))) return
  await draft(withAnswers(options, answers)).catch((thrown: unknown) => {
    throw new PromiseBreach(
      'B',
      `the answers ${JSON.stringify(answers)} meet another refusal: ${expectInstarError(thrown).message}`
    )
  })
}

/**
 * Extracts the first `--supersedes`, `--reads` and `--from` options that an error message suggests. It is used for errors without
 * structured questions.
 */
function extractSuggestedOptions(message: string): ExtraReleaseOptions {
  const [supersedes, reads] = [/--supersedes (\d+)/, /--reads (\d+)/].map(each => each.exec(message)?.[1])
  const [, from, hasModule] = /--from (\d+)(=?)/.exec(message) ?? []
  return {
    ...(supersedes && { supersedes: Number(supersedes) }),
    ...(reads && { reads: [Number(reads)] }),
    ...(from && { from: [{ version: Number(from), ...(hasModule && { entry: '<module>' }) }] })
  }
}

/** Adds the answers to the planner's questions to a command line. Like the suggested command line, it keeps each plain `--from`. */
function withAnswers(options: ExtraReleaseOptions, answers: readonly ExtraReleaseOptions[]): ExtraReleaseOptions {
  const from = [options, ...answers].flatMap(each => each.from ?? [])
  return [...answers, { from }].reduce(mergeReleaseOptions, options)
}

/** Merges further options into a command line. A `--from` with a module, or a `--reads`, replaces an earlier option for the same version. */
export function mergeReleaseOptions(given: ExtraReleaseOptions, more: ExtraReleaseOptions): ExtraReleaseOptions {
  const kept = (given.from ?? []).filter(each => each.entry !== undefined || !more.reads?.includes(each.version))
  const from = [...new Map([...kept, ...(more.from ?? [])].map(each => [JSON.stringify(each), each])).values()]
  const reads = [...new Set([...(given.reads ?? []), ...(more.reads ?? [])])]
  return {
    ...given,
    ...more,
    ...(more.had && { had: { ...given.had, ...more.had } }),
    from,
    reads: reads.filter(version => !from.some(each => each.version === version && each.entry))
  }
}

/** Returns an `InstarError`, with which a command may reject the author's request. Rethrows any other exception, because it is a bug in Instar. */
function expectInstarError(thrown: unknown): InstarError {
  if (thrown instanceof InstarError) return thrown
  throw thrown
}
