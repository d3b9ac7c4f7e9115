import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { crc32c } from '@instar/formats'
import { parseLevelManifest } from '../../../packages/disk/dist/level/manifest.js'
import { verifyLevelTable } from '../../../packages/disk/dist/level/table.js'
import { flushLogToTables, openStateDatabase } from '../../../packages/simulator-runtime/dist/state/database.js'
import type { Decoder } from '../decoder.js'

/** Decoders for LevelDB files, which a faulty disk or another program may have corrupted. */
export async function levelDecoders(): Promise<readonly Decoder[]> {
  const files = await createSampleFiles()
  const seedsOf = (name: RegExp) => [...files].flatMap(([path, bytes]) => (name.test(path) ? [bytes] : []))
  const isRangeError = (thrown: unknown) => thrown instanceof RangeError
  return [
    {
      name: 'table of LevelDB',
      covers: ['disk:verifyLevelTable'],
      seeds: seedsOf(/ldb$/),
      decode: bytes => verifyLevelTable(Buffer.from(bytes)) ?? 'accept',
      seal: withIndexChecksums
    },
    {
      name: 'manifest of LevelDB',
      covers: ['disk:parseLevelManifest'],
      seeds: seedsOf(/^MANIFEST/),
      decode: bytes => parseLevelManifest(Buffer.from(bytes)),
      mayThrow: isRangeError
    }
  ]
}

async function createSampleFiles(): Promise<ReadonlyMap<string, Uint8Array>> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-fuzz-level-'))
  try {
    const db = await openStateDatabase(folder)
    for (let i = 0; i < 200; i++) {
      const value = Buffer.from(`value ${i} `.repeat(1 + (i % 30)))
      await db.batch([{ type: 'put', key: Buffer.from(`key ${i}`), value }])
      if (i % 120 === 0) await flushLogToTables(db)
    }
    await flushLogToTables(db)
    await db.close()
    const names = (await readdir(folder)).filter(name => name !== 'LOCK')
    return new Map(await Promise.all(names.map(async name => [name, await readFile(join(folder, name))] as const)))
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

const footerBytes = 48

/** Fixes the checksums of a database table's two index blocks, so that a mutated table gets past the checksum test. */
function withIndexChecksums(bytes: Uint8Array): Uint8Array | undefined {
  const sealed = Buffer.from(bytes)
  let at = sealed.length - footerBytes
  if (at < 0) return undefined
  const number = (): number => {
    let value = 0
    for (let factor = 1; at < sealed.length; factor *= 128) {
      const byte = sealed.readUInt8(at++)
      value += (byte & 127) * factor
      if (byte < 128) break
    }
    return value
  }
  for (let index = 0; index < 2; index++) {
    const offset = number()
    const kindAt = offset + number()
    if (kindAt + 5 > sealed.length - footerBytes) return undefined
    const checksum = crc32c(sealed.subarray(offset, kindAt + 1))
    sealed.writeUInt32LE((((checksum >>> 15) | (checksum << 17)) + 0xa282ead8) >>> 0, kindAt + 1)
  }
  return sealed
}
