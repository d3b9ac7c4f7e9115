import type { StateStore } from '../state/store.js'
import type { ByteKey, WriteLayer } from '../state/write-layer.js'

/** Above this many keys, the log gives up, because an upgrade can wait for days. The host then checks all entries again. */
const keysMax = 250_000

/**
 * Notes the keys that commands write from the start of a rehearsal on. The rehearsal has checked all other entries, so only these need a
 * check before the switch (§8).
 */
export class WrittenKeyLog {
  /** Stops noting keys. */
  readonly stop: () => void
  #keys: Set<ByteKey> | undefined = new Set()

  /** @param prefix the key prefix of the object's state */
  constructor(store: StateStore, prefix: ByteKey) {
    const note = (layer: WriteLayer): void => {
      for (const key of layer.entries.keys()) if (key.startsWith(prefix)) this.#keys?.add(key)
      if ((this.#keys?.size ?? 0) > keysMax) this.#keys = undefined
    }
    // These writes may not be in the rehearsal's copy.
    store.layers().forEach(note)
    this.stop = store.onCommit(note)
  }

  /** The keys so far, or `undefined` if there are too many. The set grows with each write. */
  get keys(): ReadonlySet<ByteKey> | undefined {
    return this.#keys
  }
}
