import type { CodeRef } from '@instar/core'

/** Caches the imported bundle modules. After `load`, this process imports no further modules. */
export class ModuleCache {
  readonly #load: (ref: CodeRef) => Promise<unknown>
  readonly #imported = new Map<string, Promise<unknown>>()

  constructor(load: (ref: CodeRef) => Promise<unknown>) {
    this.#load = load
  }

  readonly importOnce = (ref: CodeRef): Promise<unknown> => {
    const found = this.#imported.get(keyOf(ref)) ?? this.#load(ref)
    this.#imported.set(keyOf(ref), found)
    return found
  }

  has(ref: CodeRef): boolean {
    return this.#imported.has(keyOf(ref))
  }
}

function keyOf({ bundle, entry }: CodeRef): string {
  return `${bundle}/${entry}`
}
