import { defineClass } from '@instar/simulator-runtime'
import { CausalStore } from './causal-store.ts'
import { causalStore, type Sibling } from './contracts.ts'
import { majority, ringOf } from './replica.ts'

/**
 * A patch with a deliberate mistake: the third copy of a write has an empty writer name, so the receiving store rejects that copy. Clients
 * do not notice, because the other two copies are a majority.
 */
class ThinCopies extends CausalStore {
  protected override async replicate(key: string, write: Sibling): Promise<void> {
    const ring = ringOf(this.ctx, causalStore)
    const send = (id: string, i: number) =>
      this.ctx.peer(id, causalStore).merge(ring.id, key, [i < 2 ? write : { ...write, writer: '' }])
    await majority(ring.ownersOf(key).map(send))
  }
}

export default defineClass(causalStore, ThinCopies, { onMembersChanged: 'startRepair' })
