import type { Contract } from '@instar/simulator-runtime'
import { areSameContracts, revisionsOf } from '@instar/simulator-runtime/internal'
import type { TestNetwork } from '@instar/simulator-runtime/testing'
import { Life, type LifeEvent } from '../history/steps.js'
import { contractOf, reverseOf, type Versions } from '../versions.js'

/** What the check knows about one node of its network. */
export class CheckedNode {
  readonly life: Life
  isUp = true
  isConnected = true
  /** When the node stopped running each version. */
  readonly #leftMs = new Map<number, number>()
  readonly #found = new Map<Contract, readonly number[]>()

  /** @param known the version of some contracts. Other contracts are recognized by their methods, because each bundle has its own copies. */
  constructor(
    readonly name: string,
    readonly versions: Versions,
    start: number,
    readonly known: ReadonlyMap<Contract, number> = new Map()
  ) {
    this.life = new Life({ versions }, start)
  }

  /** Returns the newest served version that has a contract. */
  versionFor(contract: Contract): number | undefined {
    return this.versionsWith(contract).findLast(version => this.life.serves(version))
  }

  versionsWith(contract: Contract): readonly number[] {
    const found = this.#found.get(contract) ?? this.#search(contract)
    this.#found.set(contract, found)
    return found
  }

  lastRanMs(contract: Contract, nowMs: number): number {
    const timeOf = (version: number) =>
      version === this.life.current ? nowMs : (this.#leftMs.get(version) ?? -Infinity)
    return Math.max(...this.versionsWith(contract).map(timeOf))
  }

  /** Takes a step that `life` allows. `life` has changed when this method returns its promise. */
  switch(step: LifeEvent, network: TestNetwork): Promise<void> {
    const { life } = this
    const { low, current } = life
    this.#leftMs.set(current, network.nowMs)
    life.take(step)
    return network.change(this.name, async object => {
      if (life.low > low) await object.retire(life.low - 1)
      if (step.event === 'introduce') return object.introduce(life.high)
      if (step.event === 'upgrade') return object.upgrade(life.current)
      if (step.event === 'commit') return object.commit()
      return object.rollBack(life.current, reverseOf(this.versions[current - 1]) && 'transform')
    })
  }

  #search(contract: Contract): readonly number[] {
    const revisions = revisionsOf(this.versions)
    const all = revisions.map((_, i) => i + 1)
    const exact = this.known.get(contract) ?? all.find(version => contractOf(this, version) === contract)
    if (exact !== undefined) return all.filter(version => revisions[version - 1] === revisions[exact - 1])
    return all.filter(version => areSameContracts(contractOf(this, version), contract))
  }
}
