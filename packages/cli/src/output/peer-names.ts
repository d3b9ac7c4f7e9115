import { createPeerIdReplacer } from '@instar/formats'

/**
 * The cache keeps the names for this long, multiplied by the number of known peers. So the names of a large network are fetched less often:
 * every 50 s with 5,000 peers.
 */
const cacheTtlMsPerPeer = 10

/**
 * A cache of the peers' display names. Messages of all packages refer to a peer by its short id, which the CLI replaces with the name when
 * it prints them.
 */
export class PeerNameCache {
  #byId = new Map<string, string>()
  #namer = createPeerIdReplacer(this.#byId)
  #cachedUntilMs = 0

  /** Fetches the names from a peer, unless the cached ones are still fresh. Never fails, because every command also works with short ids. */
  async refresh(client: { readonly names: () => Promise<Record<string, string>> }): Promise<void> {
    if (performance.now() < this.#cachedUntilMs) return
    this.#byId = await client.names().then(
      names => new Map(Object.entries(names)),
      () => this.#byId
    )
    this.#namer = createPeerIdReplacer(this.#byId)
    this.#cachedUntilMs = performance.now() + cacheTtlMsPerPeer * this.#byId.size
  }

  /** Replaces short ids by names, except in suggested commands. */
  replaceShortIds(text: string): string {
    return this.#namer(text)
  }

  /** Returns the name of a peer, if it is known, followed by the full id. */
  formatNameAndId(peer: string): string {
    return `${this.#byId.get(peer) ?? ''} ${peer}`.trim()
  }
}
