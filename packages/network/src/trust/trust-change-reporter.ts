import { isDeepStrictEqual } from 'node:util'
import type { AvailabilityGroup, CoreEvent } from '@instar/core'
import { parseDescriptorOrOutline, type Descriptor } from '@instar/formats'
import {
  effectiveAdmissionRules,
  effectiveHaltOrders,
  forkDecisionsOf,
  type ListedUpgrade,
  type TrustStateEvent as SignerFact,
  trustFreshUntilMs,
  type TrustState
} from '@instar/signer/internal'
import type { Logger } from 'pino'

/**
 * A change in trust, as reported to the engine. After the peer starts, each version is reported once, in order from version 1. If a fork
 * decision replaces a descriptor, that version and all later versions are reported again.
 */
export type TrustChangeEvent = Extract<
  CoreEvent,
  { fact: 'versionTrusted' | 'freshUntil' | 'forked' | 'unforked' | 'decided' | 'halt' | 'resume' | 'groups' }
>

interface TrustChangeReporterInit {
  readonly network: string
  readonly log: Logger
  readonly onFact: (fact: TrustChangeEvent) => void
}

/** Reports trusted versions, halts and forks to the engine: the full set at startup, then the changes that each new document causes. */
export class TrustChangeReporter {
  readonly #init: TrustChangeReporterInit
  #reported: { readonly version: number; readonly chainId: string }[] = []
  #freshUntil = 0
  #groups: readonly AvailabilityGroup[] = []

  constructor(init: TrustChangeReporterInit) {
    this.#init = init
  }

  newest(): { readonly version: number; readonly chainId: string } {
    return this.#reported.at(-1) ?? { version: 0, chainId: this.#init.network }
  }

  /**
   * Reports the complete trust state after a restart. Halts and forks come first, so that the peer cannot start a version before it learns
   * that the version is halted.
   */
  reportAll(state: TrustState): void {
    const init = this.#init
    for (const { version } of state.named.forks) init.onFact({ fact: 'forked', version })
    for (const [version, keep] of forkDecisionsOf(state)) init.onFact({ fact: 'decided', version, keep })
    for (const { version, order, unload, reason, at } of effectiveHaltOrders(state).values()) {
      if (order === 'halt') init.onFact({ fact: 'halt', version, unload, reason })
      else init.onFact({ fact: 'resume', version, order: at })
    }
    this.#reportGroups(state)
    this.#reportVersions(state)
    this.#reportFreshness(state)
  }

  /** Reports the changes that one document causes, in this order: new halts, new versions, lifted halts. */
  report(facts: readonly SignerFact[], before: TrustState, state: TrustState): void {
    const init = this.#init
    const late: TrustChangeEvent[] = []
    for (const fact of facts) {
      switch (fact.fact) {
        case 'forked':
          init.onFact({ fact: 'forked', version: fact.version })
          break
        case 'decided':
          init.onFact({ fact: 'decided', version: fact.version, keep: fact.keep })
          break
        case 'halted':
          init.onFact({ fact: 'halt', version: fact.version, unload: fact.unload, reason: fact.reason })
          break
        case 'resumed':
          late.push({ fact: 'resume', version: fact.version, order: computeHaltEndId(state, fact.version) })
          break
        case 'admissionChanged':
        case 'rootRotated':
        case 'versionTrusted':
        case 'freshUntil':
          break
      }
    }
    for (const { version } of before.named.forks) {
      const { forks, decisions } = state.named
      if (!decisions.has(version) && !forks.some(each => each.version === version))
        init.onFact({ fact: 'unforked', version })
    }
    this.#reportGroups(state)
    this.#reportVersions(state)
    for (const fact of late) init.onFact(fact)
    this.#reportFreshness(state)
  }

  /** Reports new versions in order and without gaps. A descriptor that arrives early is held until all its predecessors have arrived. */
  #reportVersions(state: TrustState): void {
    const { run, decisions } = state.named
    const firstChanged = this.#reported.findIndex(({ chainId }, i) => run[i]?.chainId !== chainId)
    // After a key rotation, versions can temporarily drop out of the trusted list. Keep them marked as reported, because they may return. A
    // version is removed permanently only if the decision that resolves a fork has rejected it.
    if (firstChanged >= 0 && (run[firstChanged] !== undefined || decisions.has(firstChanged + 1)))
      this.#reported = this.#reported.slice(0, firstChanged)
    for (const named of run.slice(this.#reported.length)) {
      const bytes = state.descriptors.get(named.hash)?.bytes
      if (bytes === undefined) return
      const parsed = parseDescriptorOrOutline(bytes)
      const flaw = parsed.verdict === 'accept' ? this.#validateDescriptor(parsed.value, named) : parsed.detail
      if (parsed.verdict !== 'accept' || flaw !== undefined) {
        // The authors signed a descriptor that this release of Instar cannot use. The peer does not upgrade to the descriptor's version,
        // and logs the error after every change to the trust documents.
        this.#init.log.error({ version: named.version, flaw }, 'a signed descriptor cannot be used')
        return
      }
      this.#reported.push({ version: named.version, chainId: named.chainId })
      this.#init.onFact({ fact: 'versionTrusted', descriptor: parsed.value })
    }
  }

  #validateDescriptor(descriptor: Descriptor, named: ListedUpgrade): string | undefined {
    if (descriptor.network !== this.#init.network) return 'it is for another network'
    if (descriptor.version !== named.version) return `it defines version ${descriptor.version}`
    if (descriptor.previous !== this.newest().chainId) return 'it does not follow the version before'
    return undefined
  }

  #reportGroups(state: TrustState): void {
    const groups = [...effectiveAdmissionRules(state).groups.values()]
    if (isDeepStrictEqual(groups, this.#groups)) return
    this.#groups = groups
    this.#init.onFact({ fact: 'groups', groups })
  }

  #reportFreshness(state: TrustState): void {
    const untilMs = trustFreshUntilMs(state)
    if (untilMs === this.#freshUntil) return
    this.#freshUntil = untilMs
    this.#init.onFact({ fact: 'freshUntil', untilMs })
  }
}

/**
 * Returns a stable id for the event that lifted a halt. If a signed `resume` order lifted the halt, the id is that order's time. Otherwise
 * newer trust documents have invalidated the halt, and the id consists of their revision numbers.
 */
function computeHaltEndId(state: TrustState, version: number): string {
  const { roots, targets, halt } = state
  const order = effectiveHaltOrders(state).get(version)
  return order?.at ?? `root ${roots.length}, targets ${targets?.version ?? 0}, halt ${halt?.version ?? 0}`
}
