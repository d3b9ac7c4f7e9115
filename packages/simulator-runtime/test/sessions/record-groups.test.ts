import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { WriteLayer } from '../../src/state/write-layer.js'
import { packSessionRecords, SessionRecordGrouper, unpackSessionRecords } from '../../src/sessions/session-records.js'

const session = 'ab'.repeat(16)
const entriesOf = (layer: WriteLayer) =>
  [...layer.entries].flatMap(([key, value]) => (value === null ? [] : [{ key, value }]))

test('every record is readable after a restart until it is deleted, and no entry is left at the end', async () => {
  await fc.assert(
    fc.property(fc.array(fc.array(fc.nat(9000))), batches => {
      const disk = new WriteLayer()
      const writer = new SessionRecordGrouper(session)
      const records: Buffer[] = []
      for (const lengths of batches) {
        const batch = new WriteLayer()
        for (const length of lengths) {
          const record = Buffer.alloc(length, records.length)
          writer.append(records.push(record) - 1, record, batch, batch)
        }
        disk.merge(batch)
      }
      const restarted = new SessionRecordGrouper(session)
      for (const { key, value } of entriesOf(disk))
        for (const [seq] of unpackSessionRecords(key, value)) restarted.register(seq, key)
      for (const [seq, record] of records.entries()) {
        const key = restarted.keyOf(seq)
        expect(new Map(unpackSessionRecords(key, disk.get(key)!)).get(seq)?.equals(record)).toBe(true)
        restarted.delete(seq, disk)
      }
      expect(entriesOf(disk)).toEqual([])
    })
  )
})

test('the records of one batch share an entry, which is refused if it is truncated', () => {
  const batch = new WriteLayer()
  const groups = new SessionRecordGrouper(session)
  for (const seq of [1, 2, 3]) groups.append(seq, Buffer.from('answer'), batch, batch)
  expect(batch.entries.size).toBe(1)
  const { key, value } = entriesOf(batch)[0]!
  expect(packSessionRecords(key, unpackSessionRecords(key, value))).toEqual(value)
  expect(() => unpackSessionRecords(key, value.subarray(0, -1))).toThrow('complete')
})
