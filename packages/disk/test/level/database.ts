import { InstarError } from '@instar/formats'
import { Level } from 'level'
import { openVerifiedDatabase, type BinaryLevelDatabase, type TableVerifier } from '../../src/level.js'

export function createStateDamagedError(path: string, what: string): InstarError {
  return new InstarError('StateDamaged', `${path}: ${what}`, { detail: { path } })
}

export function openDatabase(directory: string, how: { tables?: TableVerifier } = {}): Promise<BinaryLevelDatabase> {
  const make = () => new Level<Buffer, Buffer>(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
  return openVerifiedDatabase({ directory, damaged: createStateDamagedError, make, ...how })
}

/** Makes LevelDB write its log into a table, by compacting an empty range. */
export function flushLogToTable(db: BinaryLevelDatabase): Promise<void> {
  const key = Buffer.of(0xff)
  return (db as BinaryLevelDatabase & { compactRange(from: Buffer, to: Buffer): Promise<void> }).compactRange(key, key)
}
