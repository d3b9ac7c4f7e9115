import { defineClass, type ObjectContext, type ObjectOf } from '@instar/simulator-runtime'
import { gateway, store } from './contracts.ts'
import { getLatestValue, put } from './store.ts'

/** Serves clients by calling version 1 of the stores. */
export class Gateway implements ObjectOf<typeof gateway> {
  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  put(key: string, value: string): Promise<void> {
    return put(this.ctx, key, value)
  }

  get(key: string): Promise<string | null> {
    return getLatestValue(this.ctx, key)
  }
}

export default defineClass(gateway, Gateway, { calls: [store] })
