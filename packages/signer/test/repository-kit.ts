import { defined, type Json } from '@instar/core'
import { signDocument, toExpires } from '../src/authoring/bodies.js'
import { toKeyJson } from '../src/metadata/public-key.js'
import { hashOf, type JsonObject } from '../src/metadata/canonical.js'
import { createKeyPair, RepositoryClient, type KeyPair, type RefreshedRepository } from '../src/index.js'

export const startMs = Date.parse('2030-01-01T00:00:00Z')
export const dayMs = 86_400_000
export const topRoles = ['root', 'timestamp', 'snapshot', 'targets'] as const
export type TopRole = (typeof topRoles)[number]

export interface PublishOptions {
  /** If set, these keys sign the document in place of the role's own keys. */
  readonly signers?: readonly KeyPair[]
  readonly body?: (signed: JsonObject) => JsonObject
  /** Changes the file after it was signed. */
  readonly file?: (bytes: Uint8Array) => Uint8Array
}

interface RoleState {
  keys: readonly KeyPair[]
  threshold: number
  version: number
  lifeMs: number
}

/** A TUF repository with one writer, in which tests can make any mistake. `files` has the files that its server would return. */
export class ScriptedRepository {
  readonly files = new Map<string, Uint8Array>()
  readonly requests: string[] = []
  nowMs = startMs
  /** Whether the timestamp and snapshot include the length and hash of the files that they refer to. */
  withHashes = false
  targets: Record<string, JsonObject> = {}
  delegations: JsonObject | undefined
  snapshotMeta: Record<string, Json> = {}
  timestampMeta: Json = { version: 1 }
  readonly roles: Record<TopRole, RoleState>
  /** Extra keys to list in the root's `keys`, and extra key ids to list for each role. */
  moreKeys: Record<string, Json> = {}
  moreKeyIds: Partial<Record<TopRole, readonly string[]>> = {}

  constructor(makeKey: () => KeyPair = createKeyPair) {
    const role = (): RoleState => ({ keys: [makeKey()], threshold: 1, version: 0, lifeMs: 30 * dayMs })
    this.roles = { root: role(), timestamp: role(), snapshot: role(), targets: role() }
  }

  static async create(makeKey?: () => KeyPair): Promise<ScriptedRepository> {
    const repository = new ScriptedRepository(makeKey)
    await repository.publish('root', 'targets', 'snapshot', 'timestamp')
    return repository
  }

  async publish(...roles: readonly TopRole[]): Promise<void> {
    for (const role of roles) await this.publishOne(role)
  }

  /** Publishes the next version of one role's document, without updating the snapshot or timestamp that refers to it. */
  async publishOne(role: TopRole, options: PublishOptions = {}): Promise<Uint8Array> {
    const { keys, threshold } = this.roles[role]
    const version = ++this.roles[role].version
    const body = options.body ?? (signed => signed)
    const signed = await signDocument(body(this.#bodyOf(role)), options.signers ?? keys.slice(0, threshold))
    const bytes = options.file?.(signed) ?? signed
    this.files.set(role === 'timestamp' ? 'timestamp.json' : `${version}.${role}.json`, bytes)
    const meta = this.#metaOf(version, bytes)
    if (role === 'targets') this.snapshotMeta = { ...this.snapshotMeta, 'targets.json': meta }
    if (role === 'snapshot') this.timestampMeta = meta
    return bytes
  }

  async publishDelegated(name: string, signed: JsonObject, signers: readonly KeyPair[], version = 1): Promise<void> {
    const bytes = await signDocument({ ...this.#common('targets', version, dayMs), ...signed }, signers)
    this.files.set(`${version}.${name}.json`, bytes)
    this.snapshotMeta = { ...this.snapshotMeta, [`${name}.json`]: this.#metaOf(version, bytes) }
  }

  /** Replaces a role's keys. The next published root lists the new keys. */
  rotate(role: TopRole, keys: readonly KeyPair[], threshold = keys.length): void {
    Object.assign(this.roles[role], { keys, threshold })
  }

  addTarget(path: string, content: Uint8Array): void {
    const hash = hashOf(content)
    this.targets[path] = { length: content.byteLength, hashes: { sha256: hash } }
    const parts = path.split('/')
    const name = parts.pop() ?? ''
    this.files.set(`targets/${[...parts, `${hash}.${name}`].join('/')}`, content)
  }

  serve(path: string): Uint8Array | undefined {
    this.requests.push(path)
    return this.files.get(path)
  }

  #metaOf(version: number, bytes: Uint8Array): JsonObject {
    return this.withHashes ? { version, length: bytes.byteLength, hashes: { sha256: hashOf(bytes) } } : { version }
  }

  #bodyOf(role: TopRole): JsonObject {
    const { version, lifeMs } = this.roles[role]
    const common = this.#common(role, version, lifeMs)
    switch (role) {
      case 'root':
        return { ...common, consistent_snapshot: true, ...this.#rootKeys() }
      case 'timestamp':
        return { ...common, meta: { 'snapshot.json': this.timestampMeta } }
      case 'snapshot':
        return { ...common, meta: { ...this.snapshotMeta } }
      case 'targets':
        return {
          ...common,
          targets: { ...this.targets },
          ...defined({ delegations: this.delegations })
        }
    }
  }

  #rootKeys(): JsonObject {
    const keys = topRoles.flatMap(role => this.roles[role].keys.map(({ key }) => [key.keyId, toKeyJson(key)] as const))
    const roles = topRoles.map(role => {
      const keyids = [...this.roles[role].keys.map(each => each.key.keyId), ...(this.moreKeyIds[role] ?? [])]
      return [role, { keyids, threshold: this.roles[role].threshold }] as const
    })
    return { keys: { ...Object.fromEntries(keys), ...this.moreKeys }, roles: Object.fromEntries(roles) }
  }

  #common(type: TopRole, version: number, lifeMs: number): JsonObject {
    return { _type: type, spec_version: '1.0.31', version, expires: toExpires(this.nowMs + lifeMs) }
  }
}

/** Instar's client with a store in memory, which it keeps from one refresh to the next. */
export class TestClient {
  readonly stored = new Map<string, Uint8Array>()
  readonly #repository: ScriptedRepository

  constructor(repository: ScriptedRepository) {
    this.#repository = repository
    this.stored.set('root.json', repository.files.get('1.root.json') ?? new Uint8Array())
  }

  open(): RepositoryClient {
    return new RepositoryClient({
      nowMs: this.#repository.nowMs,
      store: {
        read: async file => this.stored.get(file),
        write: async (file, bytes) => void this.stored.set(file, bytes)
      },
      fetcher: {
        fetch: async (place, path) =>
          this.#repository.serve(
            place === 'metadata' ? path.map(encodeURIComponent).join('/') : `targets/${path.join('/')}`
          )
      }
    })
  }

  refresh(): Promise<RefreshedRepository> {
    return this.open().refresh()
  }

  /** Reads the repository. Returns `ok`, or the code of the error. */
  async outcome(): Promise<string> {
    try {
      await this.refresh()
      return 'ok'
    } catch (thrown) {
      return String((thrown as { detail?: { code?: string } }).detail?.code ?? thrown)
    }
  }

  /** The numbers of the trusted documents as text, such as `root 2, timestamp 3`. */
  trusted(): string {
    const versions = topRoles.flatMap(role => {
      const bytes = this.stored.get(`${role}.json`)
      if (bytes === undefined) return []
      const { signed } = JSON.parse(Buffer.from(bytes).toString('utf8')) as { signed: { version: number } }
      return [`${role} ${signed.version}`]
    })
    return versions.join(', ')
  }
}
