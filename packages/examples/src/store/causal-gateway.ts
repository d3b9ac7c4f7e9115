import { defineClass } from '@instar/simulator-runtime'
import { readFromMajority, replicateToOwners } from './causal-store.ts'
import { causalStore, gateway } from './contracts.ts'
import { Gateway } from './gateway.ts'
import { toSibling } from './siblings.ts'

/** A patch that makes the gateways call version 2 of the stores. The gateways' own clients see no change. */
class CausalGateway extends Gateway {
  override put(key: string, value: string): Promise<void> {
    return replicateToOwners(this.ctx, key, toSibling({ value, time: this.ctx.now() }))
  }

  override async get(key: string): Promise<string | null> {
    return (await readFromMajority(this.ctx, key)).values[0] ?? null
  }
}

export default defineClass(gateway, CausalGateway, { calls: [causalStore] })
