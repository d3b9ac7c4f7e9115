import { InstarError, type Verdict } from '@instar/core'
import { delegationsMax, repositoryBytesMax, rootsPerRefreshMax } from './limits.js'
import { matchFile } from './meta-file.js'
import type { TargetFacts } from './models.js'
import { isTrustedWith } from './path-pattern.js'
import { fetchedPathOf } from './target-path.js'
import {
  delegatorOf,
  judgeExpiry,
  judgeFirstRoot,
  judgeNamedSnapshot,
  judgeNextRoot,
  judgeSnapshot,
  judgeSuccessor,
  judgeTargets,
  judgeTimestamp,
  type Delegator,
  type Trusted,
  type TrustedRoot,
  type TrustedSnapshot,
  type TrustedTargets,
  type TrustedTimestamp
} from './trusted-set.js'

/** Fetches the files of a repository. */
export interface RepositoryFetcher {
  /**
   * Fetches a file from the metadata or targets folder, or returns undefined if the file does not exist. Each element of `path` is a single
   * path segment, even if it contains a slash.
   *
   * @throws InstarError MirrorRefused if the file is longer than `bytesMax`, `Unreachable` or `Timeout` if it cannot be fetched
   */
  fetch(place: 'metadata' | 'targets', path: readonly string[], bytesMax: number): Promise<Uint8Array | undefined>
}

/** Stores the metadata that a client trusts, by file name: `root.json`, `timestamp.json`, … */
export interface RepositoryStore {
  /** Reads a stored file, or returns undefined if it does not exist. */
  read(file: string): Promise<Uint8Array | undefined>
  /** Writes the whole file or nothing. */
  write(file: string, bytes: Uint8Array): Promise<void>
}

/** Options for a client of one repository. */
export interface RepositoryClientInit {
  readonly fetcher: RepositoryFetcher
  /** The store for trusted metadata. It must already contain the initial trusted root as `root.json`. */
  readonly store: RepositoryStore
  /** The current time. It stays the same during a refresh, as TUF 5.1 requires. */
  readonly nowMs: number
}

/** The metadata that a refresh has verified, in the order of verification. */
export interface RefreshedRepository {
  /** The chain of root documents, from the stored root to the newest root. */
  readonly roots: readonly TrustedRoot[]
  readonly timestamp: TrustedTimestamp
  readonly snapshot: TrustedSnapshot
  readonly targets: TrustedTargets
}

/** A target that was found, with the length and hashes that its file must have. */
export interface FoundTarget {
  readonly path: string
  readonly facts: TargetFacts
}

/**
 * A client for a single-writer TUF repository (TUF 5.1 to 5.7). It verifies the root chain, timestamp, snapshot, targets and delegations,
 * in this order. Versions, lengths and hashes must match exactly, and expired documents are refused. Each document is stored as soon as it
 * is verified. A failed step stores nothing and ends the refresh.
 *
 * Trust documents that peers exchange follow different rules (§5), because they have several writers and any peer can send them.
 */
export class RepositoryClient {
  readonly #init: RepositoryClientInit
  #refreshed: RefreshedRepository | undefined

  constructor(init: RepositoryClientInit) {
    this.#init = init
  }

  /** Fetches and verifies the metadata, once for each client. @throws InstarError MirrorRefused, or what the fetcher throws */
  async refresh(): Promise<RefreshedRepository> {
    this.#refreshed ??= await this.#walk()
    return this.#refreshed
  }

  /**
   * Finds a target by its path. It searches the delegated roles depth first, in the order of their delegation. It skips roles that are not
   * allowed to sign this path (TUF 5.6.7).
   */
  async find(path: string): Promise<FoundTarget | undefined> {
    const { roots, snapshot } = await this.refresh()
    const root = roots.at(-1) as TrustedRoot
    const visited = new Set<string>()
    const toVisit: { name: string; delegator: Delegator }[] = [
      { name: 'targets', delegator: delegatorOf(root, 'targets') }
    ]
    while (visited.size <= delegationsMax) {
      const next = toVisit.pop()
      if (next === undefined) return undefined
      if (visited.has(next.name)) continue
      visited.add(next.name)
      // Several parent roles may delegate to this role, each with different keys. Use only the keys of the parent that led here.
      const { model } = await this.#loadTargets(root, snapshot, next.name, next.delegator)
      const facts = model.targets.get(path)
      if (facts !== undefined) return { path, facts }
      const trusted = model.delegations.filter(each => isTrustedWith(each, path))
      const terminating = trusted.findIndex(each => each.terminating)
      if (terminating >= 0) toVisit.length = 0
      const children = terminating >= 0 ? trusted.slice(0, terminating + 1) : trusted
      toVisit.push(...children.reverse().map(role => ({ name: role.name, delegator: { role, keys: model.keys } })))
    }
    return undefined
  }

  /**
   * Returns the metadata of every role that the top-level targets document delegates to, in the listed order.
   *
   * @throws InstarError MirrorRefused
   */
  async delegated(): Promise<readonly TrustedTargets[]> {
    const { roots, snapshot, targets } = await this.refresh()
    const { delegations, keys } = targets.model
    const loaded: TrustedTargets[] = []
    for (const role of delegations.slice(0, delegationsMax)) {
      // Skip a role that the snapshot does not list: it has not signed a document yet.
      if (!snapshot.model.meta.has(`${role.name}.json`)) continue
      loaded.push(await this.#loadTargets(roots.at(-1) as TrustedRoot, snapshot, role.name, { role, keys }))
    }
    return loaded
  }

  /**
   * Downloads and verifies the file of a target.
   *
   * @throws InstarError MirrorRefused if the file differs from the signed metadata
   */
  async download({ path, facts }: FoundTarget): Promise<Uint8Array> {
    const root = (await this.refresh()).roots.at(-1) as TrustedRoot
    const from = fetchedPathOf(path, facts, root.model.consistentSnapshot)
    if (from === undefined) throw refused(path, 'UnsafePath', 'its path is not safe')
    const bytes = await this.#init.fetcher.fetch('targets', from, facts.byteLength)
    if (bytes === undefined) throw missing(path)
    demand(path, matchFile(facts, bytes))
    return bytes
  }

  async #walk(): Promise<RefreshedRepository> {
    const { nowMs } = this.#init
    const roots = await this.#loadRoots()
    const root = roots.at(-1) as TrustedRoot
    demand(`root ${root.version}`, judgeExpiry(root, nowMs))
    const timestamp = await this.#loadTimestamp(root)
    const snapshot = await this.#loadSnapshot(root, timestamp)
    const targets = await this.#loadTargets(root, snapshot, 'targets', delegatorOf(root, 'targets'))
    return { roots, timestamp, snapshot, targets }
  }

  /**
   * Follows the root chain (TUF 5.3). Each root is verified by the one before it, and stored before the next one is fetched. If the chain
   * is longer than one refresh allows, the next refresh continues it.
   */
  async #loadRoots(): Promise<readonly TrustedRoot[]> {
    const stored = await this.#init.store.read('root.json')
    if (stored === undefined) throw refused('root.json', 'Missing', 'the first trusted root is missing')
    let newest = demand('the first trusted root', judgeFirstRoot(stored))
    const roots = [newest]
    for (let asked = 0; asked < rootsPerRefreshMax; asked++) {
      const file = `${newest.version + 1}.root.json`
      const bytes = await this.#init.fetcher.fetch('metadata', [file], repositoryBytesMax.root)
      if (bytes === undefined) break
      newest = demand(file, judgeNextRoot(newest, bytes))
      await this.#init.store.write('root.json', bytes)
      roots.push(newest)
    }
    return roots
  }

  /** Loads the timestamp (TUF 5.4). Keeps the trusted timestamp if the fetched timestamp has the same number. */
  async #loadTimestamp(root: TrustedRoot): Promise<TrustedTimestamp> {
    const { store, nowMs } = this.#init
    const file = 'timestamp.json'
    // Use the stored timestamp only if it is valid under the newest root. After a key theft, the thief's timestamp could have a very high
    // number, which would block all later timestamps (TUF 5.3.11).
    const before = await this.#stored(file, bytes => judgeTimestamp(root, bytes))
    const bytes = await this.#fetchMetadata(file, repositoryBytesMax.timestamp)
    const next = demand(file, judgeTimestamp(root, bytes))
    const follows = judgeSuccessor(before, next)
    const same = follows.verdict === 'reject' && follows.code === 'Same'
    if (!same) demand(file, follows)
    const timestamp = same && before !== undefined ? before : next
    demand(file, judgeExpiry(timestamp, nowMs))
    if (timestamp === next) await store.write(file, bytes)
    return timestamp
  }

  /** Loads the snapshot (TUF 5.5). The stored snapshot is used to detect a rollback, even if it is expired or outdated. */
  async #loadSnapshot(root: TrustedRoot, timestamp: TrustedTimestamp): Promise<TrustedSnapshot> {
    const { store, nowMs } = this.#init
    const before = await this.#stored('snapshot.json', bytes => judgeSnapshot(root, bytes))
    if (before !== undefined && isGood(judgeNamedSnapshot(timestamp, undefined, before), judgeExpiry(before, nowMs))) {
      return before
    }
    const { version, byteLength } = timestamp.model.snapshot
    const file = this.#fileOf(root, 'snapshot', version)
    const bytes = await this.#fetchMetadata(file, byteLength ?? repositoryBytesMax.snapshot)
    const next = demand(file, judgeSnapshot(root, bytes))
    demand(file, judgeNamedSnapshot(timestamp, before, next))
    demand(file, judgeExpiry(next, nowMs))
    await store.write('snapshot.json', bytes)
    return next
  }

  /** Loads the top-level targets document, or the document of a delegated role (TUF 5.6). */
  async #loadTargets(
    root: TrustedRoot,
    snapshot: TrustedSnapshot,
    name: string,
    delegator: Delegator
  ): Promise<TrustedTargets> {
    const { store, nowMs } = this.#init
    const named = snapshot.model.meta.get(`${name}.json`)
    if (named === undefined) throw refused(name, 'NotInSnapshot', 'the snapshot does not name it')
    const storedAs = `${encodeURIComponent(name)}.json`
    const before = await this.#stored(storedAs, bytes => judgeTargets(snapshot, name, delegator, bytes))
    if (before !== undefined && isGood(judgeExpiry(before, nowMs))) return before
    const file = this.#fileOf(root, name, named.version)
    const bytes = await this.#fetchMetadata(file, named.byteLength ?? repositoryBytesMax.targets)
    const next = demand(file, judgeTargets(snapshot, name, delegator, bytes))
    demand(file, judgeExpiry(next, nowMs))
    await store.write(storedAs, bytes)
    return next
  }

  async #stored<Model>(
    file: string,
    judge: (bytes: Uint8Array) => Verdict<Trusted<Model>>
  ): Promise<Trusted<Model> | undefined> {
    const bytes = await this.#init.store.read(file)
    const verdict = bytes && judge(bytes)
    return verdict?.verdict === 'accept' ? verdict.value : undefined
  }

  async #fetchMetadata(file: string, bytesMax: number): Promise<Uint8Array> {
    const bytes = await this.#init.fetcher.fetch('metadata', [file], bytesMax)
    if (bytes === undefined) throw missing(file)
    return bytes
  }

  #fileOf({ model }: TrustedRoot, role: string, version: number): string {
    return `${model.consistentSnapshot ? `${version}.` : ''}${role}.json`
  }
}

function isGood(...verdicts: readonly Verdict<true>[]): boolean {
  return verdicts.every(each => each.verdict === 'accept')
}

function demand<T>(file: string, verdict: Verdict<T>): T {
  if (verdict.verdict === 'accept') return verdict.value
  throw refused(file, verdict.code, verdict.detail)
}

function missing(file: string): InstarError {
  return refused(file, 'Missing', 'it is not there')
}

function refused(file: string, code: string, detail: string): InstarError {
  return new InstarError('MirrorRefused', `The repository cannot be trusted with ${file}: ${detail}.`, {
    detail: { file, code }
  })
}
