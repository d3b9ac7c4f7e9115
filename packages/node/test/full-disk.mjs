// Appends to a journal until a write fails. Then compacts the journal, appends again, and prints the stored entries. The test limits the
// file size, so that a write fails halfway, as on a full disk.
//
//   sh -c 'ulimit -f 20; exec node full-disk.mjs <file>'

import { copyFile } from 'node:fs/promises'
import { Journal } from '../dist/storage/journal.js'

const journal = await Journal.open(process.argv[2])
let appended = 0
try {
  for (;;) {
    await journal.append([{ type: 'n', body: { n: appended, text: 'x'.repeat(1000) } }])
    appended++
  }
} catch (thrown) {
  await copyFile(process.argv[2], `${process.argv[2]}.copy`)
  const copy = await Journal.open(`${process.argv[2]}.copy`)
  const kept = copy.torn ? -1 : copy.records.length
  await copy.close()
  await journal.compact([{ type: 'n', body: { n: 'compacted' } }])
  await journal.append([{ type: 'n', body: { n: 'after' } }])
  process.stdout.write(JSON.stringify({ code: thrown.code, appended, kept }))
}
