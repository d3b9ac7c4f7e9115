import { defineClass, type ObjectContext, type ObjectOf } from '@instar/simulator-runtime'
import { keyValue } from './contracts.ts'

/** Version 1 of the key-value store. The state maps each key to a string. */
export class KeyValue implements ObjectOf<typeof keyValue> {
  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  put(key: string, text: string): Promise<void> {
    return this.ctx.state.put(key, text)
  }

  async delete(key: string): Promise<boolean> {
    const wasThere = await this.ctx.state.has(key)
    await this.ctx.state.del(key)
    return wasThere
  }

  async get(key: string): Promise<string | null> {
    return (await this.ctx.state.get<string, string>(key)) ?? null
  }

  list(prefix: string, limit: number): Promise<string[]> {
    return this.ctx.state.keys({ ...toPrefixRange(prefix), limit }).all()
  }
}

/** Returns the range of all keys with this prefix. The character `~` sorts after every character that a key can contain. */
export function toPrefixRange(prefix: string): { readonly gte: string; readonly lt: string } {
  return { gte: prefix, lt: `${prefix}~` }
}

export default defineClass(keyValue, KeyValue)
