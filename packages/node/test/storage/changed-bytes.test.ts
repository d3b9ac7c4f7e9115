import { cp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { InstarError, sha256Hex } from '@instar/formats'
import { createTemporaryFolder } from '@instar/disk'
import { openDataDirectory } from '@instar/network/store'
import * as fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { propertyRuns } from '../../../../test/property-budget.js'
import { Journal } from '../../src/storage/journal.js'

// Changes single bits in the files of a data directory, and then opens it. The state of the service has its own tests, in
// packages/disk/test/level.

let folder: string
let written: string
let copy: string
/** All files of the data directory, with their sizes. */
let files: ReadonlyMap<string, number>
let truth: unknown

async function found(root: string): Promise<unknown> {
  const directory = await openDataDirectory(root)
  try {
    const journal = await Journal.open(directory.paths.journal)
    await journal.close()
    const { identity, bootEpoch, store, audit } = directory
    return {
      identity: Buffer.from(identity.raw).toString('hex'),
      bootEpoch,
      journal: journal.records,
      trust: await store.readTrust(),
      value: await store.readValue('a value'),
      // The audit log reports its own damage. So compare only its report, and not its content.
      audit: audit.problem ?? audit.setAtStart
    }
  } finally {
    await directory.close()
  }
}

async function flip(path: string, at: number, bit: number): Promise<void> {
  const bytes = await readFile(path)
  bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << bit), at)
  await writeFile(path, bytes)
}

async function freshCopy(): Promise<void> {
  await rm(copy, { recursive: true, force: true })
  await cp(written, copy, { recursive: true })
}

beforeAll(async () => {
  folder = createTemporaryFolder('instar-changed-')
  written = join(folder, 'written')
  copy = join(folder, 'copy')
  // Open the directory several times. Each time, LevelDB moves records from its log to a table file, so both kinds of files exist.
  for (let start = 1; start <= 3; start++) {
    const directory = await openDataDirectory(written, { now: () => start })
    const journal = await Journal.open(directory.paths.journal)
    await journal.append([{ type: 'start', body: { start } }])
    await journal.close()
    const documents = ['root', `targets ${start}`].map(text => {
      const bytes = new Uint8Array(Buffer.from(text.repeat(40)))
      return { hash: sha256Hex(bytes), role: 'targets', version: start, bytes }
    })
    const set = await directory.store.writeTrust({ documents, version: start, chainId: 'id' })
    await directory.audit.append({ event: 'started', epoch: start, network: 'n', peer: 'p', instar: '1', set } as never)
    await directory.store.writeValue('a value', new Uint8Array(Buffer.from(`of start ${start}`)))
    await directory.close()
  }
  const sizes = new Map<string, number>()
  for (const entry of await readdir(written, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    // Skip the lock and the text logs of LevelDB.
    if (!entry.isFile() || /^(LOCK|LOG|LOG\.old|pid)$/.test(entry.name)) continue
    const { size } = await stat(path)
    if (size > 0) sizes.set(path.slice(written.length + 1), size)
  }
  files = sizes
  await freshCopy()
  truth = await found(copy)
  await freshCopy()
})
afterAll(() => rm(folder, { recursive: true, force: true }))

test('a changed bit in any file is reported with the name of the file, or has no effect', async () => {
  const names = [...files.keys()]
  const kinds = ['identity.key', 'journal', '.ldb', '.log', 'CURRENT', 'MANIFEST-', 'audit']
  for (const kind of kinds)
    expect(
      names.filter(name => name.includes(kind)),
      kind
    ).not.toEqual([])
  const counts = { named: 0, harmless: 0 }
  const place = fc
    .constantFrom(...names)
    .chain(name => fc.record({ name: fc.constant(name), at: fc.nat(files.get(name)! - 1), bit: fc.nat(7) }))
  await fc.assert(
    fc.property(place, async ({ name, at, bit }) => {
      await freshCopy()
      await flip(join(copy, name), at, bit)
      try {
        const { audit, ...rest } = (await found(copy)) as { audit: unknown }
        const { audit: auditTruth, ...truths } = truth as { audit: unknown }
        expect(rest).toEqual(truths)
        if (name.startsWith('audit') && audit !== auditTruth) expect(audit).toContain(basename(name))
        else expect(audit).toBe(auditTruth)
        counts.harmless++
      } catch (thrown) {
        if (!(thrown instanceof InstarError)) throw thrown
        expect(['DataDirectoryDamaged', 'JournalDamaged']).toContain(thrown.code)
        expect(thrown.message).toContain(join(copy, name))
        counts.named++
      }
    }),
    // The examples lower and raise the number of the format, which must not pass for the data of another release.
    { numRuns: propertyRuns(27), examples: [0, 2].map(bit => [{ name: 'release.json', at: 10, bit }]) }
  )
  expect(counts.named).toBeGreaterThan(10)
})

test('every changed bit of the identity key is detected', async () => {
  await freshCopy()
  const key = join(copy, 'identity.key')
  const bytes = await readFile(key)
  const { identity } = truth as { identity: string }
  for (let at = 0; at < bytes.length; at += propertyRuns(1) === 1 ? 9 : 1) {
    await flip(key, at, at % 8)
    await found(copy).then(
      now => expect(now).toMatchObject({ identity }),
      (thrown: unknown) => expect(thrown).toMatchObject({ code: 'DataDirectoryDamaged', detail: { path: key } })
    )
    await writeFile(key, bytes)
  }
})
