// The author of a storm with channels. Each migration has an id, so the storm knows which ones a release needs and a peer has had.
import { ancestryOf, belongsTo, newestOf, sha256Hex, supersederOf, updateAt, type Program } from '@instar/core'
import {
  channelsNamed,
  channelsToRevert,
  choosePlace,
  draftPromotion,
  draftRelease,
  parentsOfPlace,
  type Draft,
  type RevertData,
  type Source
} from '@instar/planner'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import {
  Author,
  className,
  classOf,
  contractOf,
  messageOfError,
  withAdvice,
  type Advice,
  type Change,
  type Sources
} from './author.js'
import type { Code } from './world.js'

export class ChannelAuthor extends Author {
  override release(peer: SimulatedPeer, change: Change, advice: Advice = {}): Promise<string | undefined> {
    const id = ++this.lastId
    return this.#publish(peer, advice, options => this.#draft(peer, id, change, options))
  }

  /** Runs `instar promote` for the newest version of another channel. */
  promote(peer: SimulatedPeer, from: string, to: string): Promise<string | undefined> {
    const version = newestOf(this.world.log, from) ?? 1
    return this.#publish(peer, {}, async ({ builtOn = [], supersedes }) => {
      const choices = { ...this.terms({}), channel: [to], supersedes, from: builtOn.map(version => ({ version })) }
      const draft = await draftPromotion(version, choices, this.knowledge(peer))
      return { draft, sources: merged([...builtOn, version].map(each => this.sourcesAt(each))) }
    })
  }

  override async revert(peer: SimulatedPeer, on: RevertData | undefined): Promise<string | undefined> {
    for (const channel of channelsToRevert(this.world.log)) {
      const error = await super.revert(peer, on, channel)
      if (error !== undefined) return error
    }
    return undefined
  }

  /** Drafts a version, and adds the options that its errors name. */
  async #publish(
    peer: SimulatedPeer,
    advice: Advice,
    draftWith: (options: Advice) => Promise<{ draft: Draft; sources: Sources }>
  ): Promise<string | undefined> {
    const tried = new Set<string>()
    for (let options = advice; ;) {
      tried.add(JSON.stringify(options))
      const result = await draftWith(options).catch(messageOfError)
      if (typeof result !== 'string') {
        const { descriptor } = result.draft
        this.sources.set(descriptor.version, result.sources)
        this.onRelease?.(
          descriptor,
          result.sources.run,
          options.supersedes !== undefined || options.builtOn !== undefined
        )
        this.world.sign(peer, descriptor)
        return undefined
      }
      options = withAdvice(options, result)
      if (tried.has(JSON.stringify(options))) return result
    }
  }

  async #draft(
    peer: SimulatedPeer,
    id: number,
    change: Change,
    { supersedes, builtOn = [], from = [], migrates }: Advice
  ) {
    const knowledge = this.knowledge(peer)
    const { log, status } = knowledge
    const channel = channelsNamed([change.channel ?? 'stable'], log, status)
    const named = [...builtOn.map(version => ({ version })), ...from.map(version => ({ version, entry: 'code' }))]
    const place = choosePlace(log, status, { channel, supersedes, from: named })
    const isKept = (version: number, name: string) =>
      belongsTo(log, version, name) && !updateAt(log, version) && !this.reverted.has(version)
    const lines = channel.map(
      name => log.findLast(({ version }) => isKept(version, name))?.version ?? place.channels?.[name] ?? 1
    )
    const base = merged([...place.includes, ...lines.toReversed()].map(each => this.sourcesAt(each)))
    // Only a release for the stable channel may change the contract.
    const format =
      !this.isProgram && change.migrates && change.hasExtra && channel.includes('stable') ? id : base.format
    const needs = [...(base.needs ?? []), ...(change.migrates ? [id] : [])]
    const kept = ancestryOf(log, lines).filter(each => !place.supersedes.includes(each) && !supersederOf(log, each))
    const firstOfContract = [...this.sources.values()].find(each => each.format === base.format)
    // The own migration of a repair must also do what only superseded versions did, unless it starts from a contract that came later.
    const isRepeated = (each: number) =>
      (change.migrates === true || (migrates !== undefined && this.isProgram)) &&
      firstOfContract?.needs?.includes(each) !== true &&
      ![...parentsOfPlace(place), ...kept].some(version => this.sourcesAt(version).needs?.includes(each))
    const own = needs.filter(each => each === id || isRepeated(each))
    // The author's code for one start also takes back the migrations that the release does not know. Their ids are negative.
    const lackedAt = (start: number, had = this.sourcesAt(start).needs ?? []) => [
      ...had.filter(each => !needs.includes(each)).map(each => -each),
      ...needs.filter(each => !had.includes(each))
    ]
    const commandOf = (ids: readonly number[]) => (ids.length === 0 ? undefined : ['./migrate', ids.join()])
    const migrate = [
      ...(own.length > 0 || migrates !== undefined ? [{ command: commandOf(own) }] : []),
      ...[...new Set([...from, ...(migrates ?? [])])].map(start => ({
        from: start,
        command: commandOf(lackedAt(start))
      }))
    ]
    const code = { id, format, needs, flaw: change.flaw, flawAt: change.flawAt }
    const sources = [
      this.#source({ ...code, converts: own }, base.format),
      ...from.map(start => ({
        ...this.#source({ ...code, converts: lackedAt(start) }, this.sourcesAt(start).format),
        from: start
      }))
    ]
    const choices = { ...this.terms(change), channel, supersedes, from: named, ...(this.isProgram && { migrate }) }
    return { draft: await draftRelease(sources, choices, knowledge), sources: { ...base, format, needs } }
  }

  #source(code: Code, oldFormat: number): Source {
    const entry = `release-${code.id}`
    const converts = this.isProgram ? [] : (code.converts ?? [])
    const bundle = sha256Hex(`release ${code.id} from format ${this.isProgram ? 0 : oldFormat} with ${converts.join()}`)
    this.world.codes.set(bundle, code)
    const readFolder = (program: Program) =>
      Promise.resolve({ program: { ...program, files: { any: bundle } }, bundles: [], hints: [] })
    if (this.isProgram) return { entry, readFolder }
    const module = classOf(bundle, code.format)
    const upgrade = {
      kind: 'upgrade',
      oldClass: className,
      oldContract: contractOf(oldFormat),
      transform: 'whole'
    } as const
    const calls = oldFormat === code.format ? { compatible: true } : ({ future: 'direct', past: 'direct' } as const)
    const facts =
      converts.length === 0 && oldFormat === code.format ? module.facts : { ...module.facts, ...upgrade, ...calls }
    return { entry, readModule: () => Promise.resolve({ ...module, facts }) }
  }
}

/** Merges branches. The last one gives the contract. */
function merged(branches: readonly Sources[]): Sources {
  return { ...branches.at(-1)!, needs: [...new Set(branches.flatMap(each => each.needs ?? []))].sort((a, b) => a - b) }
}
