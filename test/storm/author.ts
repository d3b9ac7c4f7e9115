// The author of the storm. It writes code, and gives it to the real drafting of `instar release` and `instar revert`.
import {
  classesAt,
  InstarError,
  sha256Hex,
  type ClassUpgrade,
  type Descriptor,
  type Program,
  type Strategy,
  revertMark
} from '@instar/core'
import {
  contractHash,
  draftRelease,
  draftRevert,
  haltOf,
  revertTargetOf,
  type BuiltClass,
  type Knowledge,
  type ReleaseTerms,
  type RevertData,
  type Source
} from '@instar/planner'
import { classUpgrade, descriptor } from '../../packages/core/test/descriptors.js'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { minuteMs, type Code, type World } from './world.js'

/** What the author changes in a release, and the options of the command. */
export interface Change extends Pick<Code, 'flaw' | 'flawAt'> {
  /** Whether the data gets a new format. For a class, the contract changes too. */
  readonly migrates?: boolean
  /** Whether the command of a program gets a further flag, or whether a class's upgrade is a twin. */
  readonly hasExtra?: boolean
  readonly back?: 'exact' | 'none' | undefined
  readonly schedule?: 'eager' | 'manual' | 'rolling' | undefined
  /** Only a storm with channels reads this. */
  readonly channel?: string | undefined
}

/** The options that the author adds when a message names them. */
export interface Advice {
  readonly supersedes?: number
  readonly from?: readonly number[]
  /** The versions of `--from` without a module. */
  readonly builtOn?: readonly number[]
  /** Set once the command has asked about a migration: the starts for which it wants a separate answer. */
  readonly migrates?: readonly number[]
}

/** The author's files and command. */
export interface Sources {
  readonly format: number
  readonly needs?: readonly number[]
  readonly run: readonly string[]
}

export const className = 'Counter1'
const dayMs = 1440 * minuteMs

/** A folder with the files of the release before it. */
export const folder: Source = {
  entry: 'folder',
  readFolder: program => Promise.resolve({ program, bundles: [], hints: [] })
}

export class Author {
  protected readonly world: World
  protected readonly isProgram: boolean
  /** The sources from which each version of the service was released. */
  protected readonly sources = new Map<number, Sources>()
  /** The versions whose halt came from `instar revert`. */
  readonly reverted = new Set<number>()
  protected lastId = 0
  /** Called with each release, its author's command, and whether the author chose what it supersedes. */
  onRelease: ((published: Descriptor, run: readonly string[], isChosen: boolean) => void) | undefined
  /** Changes what the command knows. Only a planted mistake does that. */
  distort: (knowledge: Knowledge) => Knowledge = knowledge => knowledge

  constructor(world: World, isProgram: boolean) {
    this.world = world
    this.isProgram = isProgram
  }

  /** Creates the network at a peer. */
  create(peer: SimulatedPeer): void {
    const run = ['./serve', '{data}']
    const files = this.#bundle({ id: 0, format: 0 })
    const program = { files: { any: files }, run, ready: '/', config: [] }
    const code = this.isProgram ? ({ program, state: 'directory' } as const) : { bundle: files }
    this.sources.set(1, { format: 0, run })
    this.world.sign(
      peer,
      descriptor([], { classes: [classUpgrade(1, { ...code, contract: contractHash(contractOf(0)) })] })
    )
  }

  /** Whether a peer has all documents. A release at another peer would fork the version. */
  canWorkAt(peer: SimulatedPeer): boolean {
    const world = this.world
    return (
      peer.isUp && peer.state.lineage !== undefined && world.machineOf(peer).documentsCount === world.documents.length
    )
  }

  /** Runs `instar release`, and adds the options that its errors name. Returns the last error if the author has to give up. */
  async release(peer: SimulatedPeer, change: Change, advice: Advice = {}): Promise<string | undefined> {
    const id = ++this.lastId
    const base = this.#newestSources()
    const run = change.hasExtra === true && this.isProgram ? [...base.run, `--flag-${id}`] : base.run
    const code = { id, format: change.migrates === true ? id : base.format, flaw: change.flaw, flawAt: change.flawAt }
    for (let options = advice; ;) {
      const program = { ...(run !== base.run && { run: [...run] }) }
      const migrate = this.#migrations(code, change, options)
      const sources = [undefined, ...(options.from ?? [])].map(from => this.#source(code, from, base, change))
      const choices = {
        ...this.terms(change),
        supersedes: options.supersedes,
        ...(this.isProgram && { program, migrate })
      }
      const draft = await draftRelease(sources, choices, this.knowledge(peer)).catch(messageOfError)
      if (typeof draft !== 'string') {
        this.sources.set(draft.descriptor.version, { format: code.format, run })
        this.onRelease?.(draft.descriptor, run, options.supersedes !== undefined)
        this.world.sign(peer, draft.descriptor)
        return undefined
      }
      const more = withAdvice(options, draft)
      if (JSON.stringify(more) === JSON.stringify(options)) return draft
      options = more
    }
  }

  /** Runs `instar revert`. Returns its error, if it has one. */
  async revert(peer: SimulatedPeer, on: RevertData | undefined, channel?: string): Promise<string | undefined> {
    const world = this.world
    try {
      const target = revertTargetOf(this.knowledge(peer), on, channel)
      const {
        version,
        place: { mainBase }
      } = target
      const halt = (): void => {
        const unload = world.log[version - 1]!.descriptor.classes.some(each => each.future !== undefined)
        world.sign(peer, { fact: 'halt', version, unload, reason: revertMark })
        this.reverted.add(version)
      }
      if (haltOf(world.status(peer), version) === undefined) halt()
      world.pass(5000)
      if (!this.canWorkAt(peer)) return 'The peer has stopped.'
      const result = await draftRevert(target, { ...this.terms({}), on }, this.knowledge(peer))
      if (result.outcome === 'done' && !this.reverted.has(version)) halt()
      if (result.outcome !== 'publish')
        return result.outcome === 'stays' ? `${result.error}. ${result.next}` : undefined
      this.sources.set(result.draft.descriptor.version, this.sourcesAt(mainBase))
      world.sign(peer, result.draft.descriptor)
      return undefined
    } catch (thrown) {
      return messageOfError(thrown)
    }
  }

  /** Runs `instar release --instar`. */
  update(peer: SimulatedPeer, isBad: boolean): void {
    const release = `0.3.${++this.lastId}`
    if (isBad) this.world.badUpdates.add(release)
    const { nowMs, deadline, deadlineSpread } = this.terms({})
    const schedule = {
      ...{ strategy: { type: 'waves' } as const, deadlineSpreadMs: deadlineSpread },
      deadline: new Date(nowMs + deadline).toISOString()
    }
    const instar = { release, files: { 'linux-x64': sha256Hex(release) }, schedule, stableMs: minuteMs }
    this.world.sign(peer, descriptor(this.world.log, { classes: [], instar, createdAt: new Date(nowMs).toISOString() }))
  }

  /** Answers the question for each start truthfully, once the command has asked. */
  #migrations({ format }: Code, change: Change, { from = [], migrates }: Advice): Migration[] {
    const command = format === 0 ? undefined : ['./migrate', String(format)]
    if (migrates === undefined) return change.migrates === true ? [{ command }] : []
    const hasRun = (start: number) => this.sourcesAt(start).format >= format
    return [
      { command },
      ...[...from, ...migrates].map(start => ({ from: start, command: hasRun(start) ? undefined : command }))
    ]
  }

  /** Returns the sources of the code that a version runs. */
  protected sourcesAt(version: number): Sources {
    return this.#newestSources(version, new Set())
  }

  #newestSources(highest = Infinity, without = this.reverted): Sources {
    return [...this.sources].findLast(([version]) => version <= highest && !without.has(version))![1]
  }

  terms({ back, schedule }: Change): ReleaseTerms {
    const strategies = {
      rolling: { type: 'rolling', maxUnavailable: 1 },
      eager: { type: 'eager' },
      manual: { type: 'manual' }
    } as const
    const strategy: Strategy = schedule === undefined ? { type: 'waves' } : strategies[schedule]
    return {
      ...{ title: 'storm', notes: '', nowMs: this.world.simulation.wallMs(), back },
      ...{ schedule: { strategy, bundles: [], hints: [] }, deadline: 7 * dayMs, deadlineSpread: 10 * minuteMs },
      ...{ stable: minuteMs, probation: 20_000, retireAfter: dayMs }
    }
  }

  knowledge(peer: SimulatedPeer): Knowledge {
    const { log } = this.world
    const at = (name: string, version: number) => Promise.resolve(this.#published(classesAt(log, version).get(name)!))
    return this.distort({ log, status: this.world.status(peer), published: { at } })
  }

  #published({ bundle, program }: ClassUpgrade): BuiltClass {
    if (program === undefined) return classOf(bundle, this.world.codes.get(bundle)!.format)
    const { migrate: _, ...inherited } = program
    const { facts, ...module } = classOf(bundle, 0)
    const builtProgram = { program: inherited, bundles: [], hints: [] }
    return { ...module, facts: { ...facts, state: 'directory' }, builtProgram }
  }

  #source(code: Code, from: number | undefined, base: Sources, { hasExtra }: Change): Source {
    const entry = `release-${code.id}`
    if (this.isProgram) {
      const files = { any: this.#bundle(code) }
      const readFolder = (program: Program) =>
        Promise.resolve({ program: { ...program, files }, bundles: [], hints: [] })
      return { entry, from, readFolder }
    }
    const { log, codes } = this.world
    const { format } = from === undefined ? base : codes.get(classesAt(log, from).get(className)!.bundle)!
    const module = classOf(this.#bundle(code, format), code.format)
    const ways =
      hasExtra === true
        ? ({ future: 'twin', past: 'twin', transform: 'mapping' } as const)
        : ({ future: 'direct', past: 'direct', transform: 'whole' } as const)
    const upgrade = { kind: 'upgrade', oldClass: className, oldContract: contractOf(format), ...ways } as const
    const facts = format === code.format ? module.facts : { ...module.facts, ...upgrade }
    return { entry, from, readModule: () => Promise.resolve({ ...module, facts }) }
  }

  #bundle(code: Code, fromFormat = code.format): string {
    const bundle = sha256Hex(`release ${code.id} from format ${fromFormat}`)
    this.world.codes.set(bundle, code)
    return bundle
  }
}

/** Adds the first options that a message names. */
export function withAdvice(advice: Advice, message: string): Advice {
  const [supersedes, from, migrated] = [/--supersedes (\d+)/, /--from (\d+)=/, /--migrate "?(\d+)=/].map(
    option => option.exec(message)?.[1]
  )
  const bare = /--from (\d+)(?![\d=])/.exec(message)?.[1]
  if (bare !== undefined && !advice.builtOn?.includes(Number(bare)))
    return { ...advice, builtOn: added(advice.builtOn, bare) }
  return {
    ...advice,
    ...(advice.builtOn && { builtOn: advice.builtOn.filter(each => each !== Number(from)) }),
    ...(supersedes !== undefined && { supersedes: Number(supersedes) }),
    ...(from !== undefined && { from: added(advice.from, from) }),
    ...(message.includes('--migrate') && { migrates: added(advice.migrates, migrated) })
  }
}

function added(versions: readonly number[] = [], version: string | undefined): readonly number[] {
  return version === undefined ? versions : [...new Set([...versions, Number(version)])]
}

export function contractOf(format: number): BuiltClass['facts']['contract'] {
  return { name: className, methods: [{ name: `get${format}`, kind: 'query' }] }
}

export function classOf(bundle: string, format: number): BuiltClass {
  const facts = { kind: 'class', newClass: className, contract: contractOf(format), state: 'managed' } as const
  return {
    built: { bundle, entry: `${bundle.slice(0, 8)}.js` } as BuiltClass['built'],
    facts: { ...facts, transform: 'none', compatible: false },
    source: 'the module',
    hints: []
  }
}

/** A command may refuse the author. Any other exception is a fault of Instar. */
export function messageOfError(thrown: unknown): string {
  if (thrown instanceof InstarError) return thrown.message
  throw thrown
}
