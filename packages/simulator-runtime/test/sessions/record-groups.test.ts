import fc from 'fast-check'
import { expect, test } from 'vitest'
import { Layer } from '../../src/state/layer.js'
import { RecordGroups, recordsIn, toEntryValue } from '../../src/sessions/session-records.js'

const session = 'ab'.repeat(16)
const entriesOf = (layer: Layer) =>
  [...layer.entries].flatMap(([key, value]) => (value === null ? [] : [{ key, value }]))

test('every record is readable after a restart until it is deleted, and no entry is left at the end', () => {
  fc.assert(
    fc.property(fc.array(fc.array(fc.nat(9000))), batches => {
      const disk = new Layer()
      const writer = new RecordGroups(session)
      const records: Buffer[] = []
      for (const lengths of batches) {
        const batch = new Layer()
        for (const length of lengths) {
          const record = Buffer.alloc(length, records.length)
          writer.append(records.push(record) - 1, record, batch, batch)
        }
        disk.absorb(batch)
      }
      const restarted = new RecordGroups(session)
      for (const { key, value } of entriesOf(disk)) for (const [seq] of recordsIn(key, value)) restarted.found(seq, key)
      for (const [seq, record] of records.entries()) {
        const key = restarted.keyOf(seq)
        expect(new Map(recordsIn(key, disk.get(key)!)).get(seq)?.equals(record)).toBe(true)
        restarted.delete(seq, disk)
      }
      expect(entriesOf(disk)).toEqual([])
    })
  )
})

test('the records of one batch share an entry, which is refused if it is truncated', () => {
  const batch = new Layer()
  const groups = new RecordGroups(session)
  for (const seq of [1, 2, 3]) groups.append(seq, Buffer.from('answer'), batch, batch)
  expect(batch.entries.size).toBe(1)
  const { key, value } = entriesOf(batch)[0]!
  expect(toEntryValue(key, recordsIn(key, value))).toEqual(value)
  expect(() => recordsIn(key, value.subarray(0, -1))).toThrow('complete')
})
