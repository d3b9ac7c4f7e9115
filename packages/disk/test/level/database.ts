import { InstarError } from '@instar/core'
import { Level } from 'level'
import { openVerified, type Database, type TableVerifier } from '../../src/level.js'

export function damagedState(path: string, what: string): InstarError {
  return new InstarError('StateDamaged', `${path}: ${what}`, { detail: { path } })
}

export function openDatabase(directory: string, how: { tables?: TableVerifier } = {}): Promise<Database> {
  const make = () => new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  return openVerified({ directory, damaged: damagedState, make, ...how })
}

/** Makes LevelDB write its log into a table, by compacting an empty range. */
export function writeTables(db: Database): Promise<void> {
  const key = Buffer.of(0xff)
  return (db as Database & { compactRange(from: Buffer, to: Buffer): Promise<void> }).compactRange(key, key)
}
