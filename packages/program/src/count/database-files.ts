// Recognises the files of databases. Counting these files would not measure the data, because a compaction merges them.

import { closeSync, constants, openSync, readSync } from 'node:fs'

const sqliteHeader = 'SQLite format 3\0'

/** The marker files of each database system. A folder that has all markers of one system belongs to that database, together with its subfolders. */
const databaseTreeMarkers = {
  PostgreSQL: ['PG_VERSION'],
  MariaDB: ['aria_log_control'],
  MySQL: ['ibdata1'],
  MongoDB: ['WiredTiger'],
  ClickHouse: ['metadata', 'store', 'uuid'],
  Prometheus: ['chunks_head', 'wal'],
  VictoriaMetrics: ['flock.lock', 'data'],
  JetStream: ['meta.inf', 'meta.sum'],
  RabbitMQ: ['msg_stores'],
  Bleve: ['index_meta.json']
}

/**
 * The marker files of LevelDB, RocksDB, Badger and Lucene. Such a database has no subfolders of its own, so any subfolders in its folder
 * are counted as other data.
 */
const flatDatabaseMarker = /^(MANIFEST-\d+|KEYREGISTRY|segments_[\da-z]+)$/

/** The logs and segments of SQLite, Redis, etcd, InfluxDB and others, and the files that exist only while a server runs. */
const databaseInternalFile = /-(wal|shm|journal)$|\.(aof|aof\.manifest|rdb|wal|snap|snap\.db|sst|ldb|tsm|pid)$/

/**
 * The database systems whose folders are skipped without being reported as a gap. The data of a SQL server is counted through its tables
 * instead, and a search index can be rebuilt.
 */
const coveredSystems = ['PostgreSQL', 'MariaDB', 'MySQL', 'Bleve']

/**
 * Classifies a folder by its entries. Returns `covered` for a database that needs no file count, and `unsupported` for a database that
 * cannot be counted and is reported as a gap. Returns undefined for an ordinary folder.
 */
export function classifyDatabaseFolder(names: readonly string[]): 'covered' | 'unsupported' | undefined {
  const found = Object.entries(databaseTreeMarkers).find(([, markers]) => markers.every(each => names.includes(each)))
  return found && (coveredSystems.includes(found[0]) ? 'covered' : 'unsupported')
}

/** Whether a folder with these entries is a Git repository. */
export function isGitRepository(names: readonly string[]): boolean {
  return ['HEAD', 'objects', 'refs'].every(each => names.includes(each))
}

/** Returns those files of one folder that belong to no database. */
export function omitDatabaseFiles<File extends { readonly name: string }>(files: readonly File[]): File[] {
  return files.some(each => flatDatabaseMarker.test(each.name))
    ? []
    : files.filter(each => !databaseInternalFile.test(each.name))
}

/**
 * Whether a regular file of this size is a SQLite database. A SQLite file consists of whole pages, so most other files can be ruled out by
 * their size, without being opened.
 */
export function isSqliteFile(path: string | Buffer, bytes: number): boolean {
  return bytes > 0 && bytes % 512 === 0 && loadFileHeader(path) === sqliteHeader
}

/** Returns the first 16 bytes of a regular file, as Latin-1. */
export function loadFileHeader(path: string | Buffer): string {
  const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
  try {
    const header = Buffer.alloc(sqliteHeader.length)
    return header.toString('latin1', 0, readSync(file, header))
  } finally {
    closeSync(file)
  }
}
