import { omitUndefined, sha256Hex } from '@instar/formats'
import { translateDiskErrors } from '@instar/disk'
import type { AuditLogHead } from './audit-line.js'
import { AutoReopeningDatabase, type KeyValueChange } from './reopening-database.js'
import {
  createDamagedFileError,
  createDamagedRecordError,
  decodeStoredRecord,
  encodeStoredRecord
} from './stored-record.js'

/** One trusted document: TUF metadata, a descriptor, or a page of the admission document. */
interface StoredDocument {
  readonly hash: string
  readonly role: string
  /** For metadata, the number of the document. For a descriptor, the version that it defines. */
  readonly version: number
  readonly bytes: Uint8Array
}

/** The trust documents of a peer, in the form that `restoreTrustState` of the signer package needs. */
export interface StoredTrust {
  /** The verified documents, in the order in which they were stored. */
  readonly documents: readonly StoredDocument[]
  /**
   * The network's newest version according to these documents. `chainId` is the hash of that version and all earlier ones (R1). Before
   * version 1 exists, `version` is 0 and `chainId` is the network id.
   */
  readonly version: number
  readonly chainId: string
  /**
   * A counter that increases with each change of the trust documents. If the store returns a lower value than it did before, the store has
   * lost data.
   */
  readonly set: number
}

export interface StoredAnnouncement {
  readonly peer: string
  readonly envelope: Uint8Array
  /** The version that the announcing peer says it runs. `chainId` is a prefix of the hash of that version and all earlier ones (R1). */
  readonly version: number
  readonly chainId: string
  /** When the announcement arrived, by the clock of this peer (§13). */
  readonly receivedAtMs: number
  /** The time since which the announcing peer has been silent. Absent if that peer was live. */
  readonly silentSinceMs?: number
  /** The fingerprint of the admission keys that were in force when this peer verified the announcement's certificate. */
  readonly verifiedUnder?: string
}

export interface KnownPeerAddresses {
  readonly peer: string
  readonly addresses: readonly string[]
  readonly lastSeenMs: number
}

type TrustedSet = Omit<StoredTrust, 'documents'> & { readonly documents: readonly string[] }

const trustedSetKey = 'set'
/**
 * The database key of the list of admission pages (the overflow pages of the admission document). They are listed apart from the other
 * trust documents, as in the data directories of Instar 0.5.0 (§16).
 */
const pagesKey = 'pages'
const knownPeersKey = 'all'
const auditHeadKey = 'audit-head'

type Table = 'trust' | 'announcements' | 'values' | 'peers'

/** Returns the full database key for a key in a table. Each table is a sublevel of the `level` database. */
const toDatabaseKey = (table: Table, key: string): string => `!${table}!${key}`

const announcementRange = { gt: toDatabaseKey('announcements', ''), lt: toDatabaseKey('announcements', '\u{10ffff}') }
const announcementsPerSlice = 64

/** The database of a peer. Every record has a format number and a checksum. If a record is damaged, the error names it. */
export class PeerDatabase {
  readonly #path: string
  readonly #db: AutoReopeningDatabase

  private constructor(path: string, db: AutoReopeningDatabase) {
    this.#path = path
    this.#db = db
  }

  /**
   * Opens the database, or creates it. First reads and checks all of its files, which is fast because they are small.
   *
   * @throws InstarError DataDirectoryDamaged, DataDirectoryInUse; errors of Level pass through, and the data directory converts them
   */
  static async open(path: string): Promise<PeerDatabase> {
    return new PeerDatabase(path, await AutoReopeningDatabase.open(path, createDamagedFileError))
  }

  /** @throws InstarError DataDirectoryDamaged if a trust document is missing or damaged */
  async readTrust(): Promise<StoredTrust | undefined> {
    const set = await this.#get('trust', trustedSetKey)
    if (set === undefined) return undefined
    const { documents, ...fields } = set.fields as unknown as TrustedSet
    const read = [...documents, ...(await this.#listPages())].map(async hash => {
      const document = await this.#get('trust', hash)
      // Check that every listed document exists, because LevelDB can silently lose records if its log is damaged.
      if (document === undefined) throw createDamagedRecordError(this.#path, `trust document ${hash}`, 'it is missing')
      if (sha256Hex(document.body) !== hash)
        throw createDamagedRecordError(this.#path, `trust document ${hash}`, 'its hash does not match')
      const { role, version } = document.fields as unknown as Pick<StoredDocument, 'role' | 'version'>
      return { hash, role, version, bytes: document.body }
    })
    return { documents: await Promise.all(read), ...fields }
  }

  /**
   * Replaces all trust documents in one atomic write. After a crash or power cut, the store contains either the old or the new documents,
   * never a mixture.
   *
   * @returns the new value of `StoredTrust.set`
   */
  async writeTrust({ documents, version, chainId }: Omit<StoredTrust, 'set'>): Promise<number> {
    await translateDiskErrors(this.#path, () => this.#db.recover())
    const before = await this.#get('trust', trustedSetKey)
    const fieldsBefore = before?.fields as TrustedSet | undefined
    const pagesBefore = await this.#listPages()
    const leaving = new Set([...(fieldsBefore?.documents ?? []), ...pagesBefore])
    const changes: KeyValueChange[] = []
    for (const { hash, bytes, ...fields } of documents) {
      if (!leaving.delete(hash)) changes.push([toDatabaseKey('trust', hash), encodeStoredRecord(hash, fields, bytes)])
    }
    for (const hash of leaving) changes.push([toDatabaseKey('trust', hash), undefined])
    const set = (fieldsBefore?.set ?? 0) + 1
    const pages = documents.filter(each => each.role === 'admission-page').map(each => each.hash)
    if (pages.length + pagesBefore.length > 0)
      changes.push([toDatabaseKey('trust', pagesKey), encodeStoredRecord(pagesKey, { pages }, new Uint8Array())])
    const others = documents.map(each => each.hash).filter(hash => !pages.includes(hash))
    const trusted: TrustedSet = { documents: others, version, chainId, set }
    const record = encodeStoredRecord(trustedSetKey, { ...trusted }, new Uint8Array())
    changes.push([toDatabaseKey('trust', trustedSetKey), record])
    await translateDiskErrors(this.#path, () => this.#db.write(changes, { sync: true }))
    return set
  }

  /** Returns all stored announcements in one array. */
  async readAnnouncements(): Promise<readonly StoredAnnouncement[]> {
    const read: StoredAnnouncement[] = []
    for await (const slice of this.iterateAnnouncementSlices()) read.push(...slice)
    return read
  }

  /**
   * Yields the stored announcements in batches, and lets other work run between batches. Skips damaged records, because a later sync
   * fetches them again.
   */
  async *iterateAnnouncementSlices(): AsyncGenerator<readonly StoredAnnouncement[]> {
    const iterator = this.#db.reader.iterator({ ...announcementRange, highWaterMarkBytes: 256 * 1024 })
    try {
      for (let slice; (slice = await iterator.nextv(announcementsPerSlice)).length > 0;)
        yield slice.flatMap(([key, bytes]) => toStoredAnnouncement(key.slice(announcementRange.gt.length), bytes) ?? [])
    } finally {
      await iterator.close()
    }
  }

  /** Returns the stored announcement of one peer, or undefined if it is missing or damaged. */
  async findAnnouncement(peer: string): Promise<StoredAnnouncement | undefined> {
    const bytes = await this.#read('announcements', peer)
    return bytes && toStoredAnnouncement(peer, bytes)
  }

  /** Whether the number of stored announcements exceeds `count`. Reads no further than that. */
  async hasMoreAnnouncementsThan(count: number): Promise<boolean> {
    const keys = await this.#db.reader.keys({ ...announcementRange, limit: count + 1 }).all()
    return keys.length > count
  }

  /** Stores announcements in one write, without flushing. */
  async writeAnnouncements(announcements: readonly StoredAnnouncement[]): Promise<void> {
    const changes = announcements.map(({ peer, envelope, ...fields }): KeyValueChange => [
      toDatabaseKey('announcements', peer),
      encodeStoredRecord(peer, fields, envelope)
    ])
    await translateDiskErrors(this.#path, () => this.#db.write(changes, { sync: false }))
  }

  async dropAnnouncement(peer: string): Promise<void> {
    await this.#put('announcements', peer, undefined, false)
  }

  async readKnownPeers(): Promise<readonly KnownPeerAddresses[]> {
    // Ignore a damaged list. The peer finds addresses in other ways too.
    const record = await this.#get('peers', knownPeersKey).catch(() => undefined)
    return (record?.fields['peers'] as KnownPeerAddresses[] | undefined) ?? []
  }

  async writeKnownPeers(peers: readonly KnownPeerAddresses[]): Promise<void> {
    const fields = { peers: peers.map(peer => ({ ...peer, addresses: [...peer.addresses] })) }
    await this.#put('peers', knownPeersKey, encodeStoredRecord(knownPeersKey, fields, new Uint8Array()), false)
  }

  async readValue(key: string): Promise<Uint8Array | undefined> {
    return (await this.#get('values', key))?.body
  }

  /** Returns the number and hash of the audit log's newest line, as last stored by {@link writeAuditHead}. */
  async readAuditHead(): Promise<AuditLogHead | undefined> {
    return (await this.#get('values', auditHeadKey))?.fields as AuditLogHead | undefined
  }

  /**
   * Stores the number and hash of the audit log's newest line, without flushing. After a power cut, the stored value may lag behind the
   * log, but it is never ahead.
   */
  async writeAuditHead({ seq, hash }: AuditLogHead): Promise<void> {
    await this.#put('values', auditHeadKey, encodeStoredRecord(auditHeadKey, { seq, hash }, new Uint8Array()), false)
  }

  /** Stores a value under a key, and resolves when the value is on disk. */
  async writeValue(key: string, value: Uint8Array): Promise<void> {
    await this.#put('values', key, encodeStoredRecord(key, {}, value), true)
  }

  async close(): Promise<void> {
    await this.#db.close()
  }

  async #listPages(): Promise<readonly string[]> {
    return ((await this.#get('trust', pagesKey))?.fields['pages'] as string[] | undefined) ?? []
  }

  #read(table: Table, key: string): Promise<Uint8Array | undefined> {
    return translateDiskErrors(this.#path, () => Promise.resolve(this.#db.reader.getSync(toDatabaseKey(table, key))))
  }

  async #get(table: Table, key: string) {
    const bytes = await this.#read(table, key)
    if (bytes === undefined) return undefined
    const record = decodeStoredRecord(key, bytes)
    if (typeof record === 'string') throw createDamagedRecordError(this.#path, `${key} in ${table}`, record)
    return record
  }

  #put(table: Table, key: string, record: Uint8Array | undefined, sync: boolean): Promise<void> {
    return translateDiskErrors(this.#path, () => this.#db.write([[toDatabaseKey(table, key), record]], { sync }))
  }
}

function toStoredAnnouncement(peer: string, bytes: Uint8Array): StoredAnnouncement | undefined {
  const record = decodeStoredRecord(peer, bytes)
  if (typeof record === 'string') return undefined
  const { version, chainId, receivedAtMs, silentSinceMs, verifiedUnder } =
    record.fields as unknown as StoredAnnouncement
  return {
    peer,
    envelope: record.body,
    version,
    chainId,
    receivedAtMs,
    ...omitUndefined({ silentSinceMs, verifiedUnder })
  }
}
