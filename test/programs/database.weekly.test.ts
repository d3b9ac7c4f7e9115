import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { fetchJson } from '../fixtures/releases.js'
import { upgradeAndRestore } from './database.js'
import { startNotes, unrestorableSql } from './notes-in-postgresql.js'

const kills = [
  'before pg_dump',
  'after pg_dump',
  'before drop.schema',
  'before single-transaction',
  'after drop.schema'
]

test(
  'an own PostgreSQL database is rolled back despite a kill at each step',
  { ...needs('PostgreSQL'), timeout: 600_000 },
  () => upgradeAndRestore(kills)
)

const withPeer = { ...needs('PostgreSQL', 'bubblewrap'), timeout: 300_000 }

test('rows, files and version stay if PostgreSQL cannot restore its dump', withPeer, async () => {
  const { sql, peer, release, reaches, reports, approveWithoutVerdict } = await startNotes()
  sql(unrestorableSql)
  await release()
  await approveWithoutVerdict(/relation "notes" does not exist/)
  await reaches('trial')
  await reports(/skipped the program.*relation "notes" does not exist.*a rollback may fail/)
  await peer.control.rollBack(2)
  await reports(/could not be restored: relation "notes" does not exist.*The peer has given up, and keeps running it/)
  expect([await fetchJson(peer, '/'), (await peer.status()).setAside ?? []]).toEqual(['two|migrated|new', []])
})
