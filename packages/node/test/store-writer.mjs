// Writes to a data directory until a test kills this process. Prints the number of each round when its data are on disk.
//
//   node store-writer.mjs <data directory>

import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { openDataDirectory } from '../../network/dist/store/data-directory.js'
import { Journal } from '../dist/storage/journal.js'

const root = process.argv[2]
const directory = await openDataDirectory(root)
const journal = await Journal.open(join(root, 'journal'))
process.stdout.write(`epoch ${directory.bootEpoch}\n`)

for (let round = journal.records.at(-1)?.body.round ?? 0; ;) {
  round++
  const texts = [1, 2, 3].map(i => `document ${i} of round ${round} ${'x'.repeat(2000)}`)
  await directory.store.writeTrust({ documents: ['root', ...texts].map(toDocument), version: round, chainId: 'id' })
  const record = { type: 'round', body: { round } }
  if (round % 20 === 0) await journal.compact([record])
  else await journal.append([record])
  process.stdout.write(`done ${round}\n`)
}

function toDocument(text) {
  const bytes = Buffer.from(text)
  return { hash: createHash('sha256').update(bytes).digest('hex'), role: 'targets', version: 1, bytes }
}
