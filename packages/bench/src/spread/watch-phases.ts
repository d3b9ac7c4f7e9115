import type { Phase } from '@instar/core'
import type { LocalPeer } from '@instar/local-network'

export interface PhaseWatch {
  /** Resolves when the peer's first event has arrived. From then on, no event is missed. */
  readonly listening: Promise<unknown>
  /**
   * Resolves when the version is committed, with the start time of each phase in milliseconds since 1970.
   *
   * @throws Error if the version fails
   */
  readonly done: Promise<ReadonlyMap<Phase, number>>
}

const dead: ReadonlySet<Phase> = new Set<Phase>(['introduceFailed', 'failed', 'forked', 'superseded'])

/** Records when one peer enters each phase of a version, according to the timestamps of the peer's events. */
export function watchPhases(peer: LocalPeer, version: number): PhaseWatch {
  const listening = Promise.withResolvers<undefined>()

  async function watch(): Promise<ReadonlyMap<Phase, number>> {
    const began = new Map<Phase, number>()
    for await (const event of peer.control.events()) {
      listening.resolve(undefined)
      if (event.type !== 'phase' || event.version !== version) continue
      if (dead.has(event.phase)) throw new Error(`${peer.name}: ${event.phase}, ${event.reason ?? 'no reason given'}`)
      if (!began.has(event.phase)) began.set(event.phase, Date.parse(event.at))
      if (event.phase === 'committed') return began
    }
    throw new Error(`${peer.name} stopped before it had committed version ${version}`)
  }

  const done = watch()
  done.catch(listening.reject)
  return { listening: listening.promise, done }
}
