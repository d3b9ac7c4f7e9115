// test/storm/orders.slow.test.ts has the variants with several peers.
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const folder = join(dirname(exampleModule('notes/v1')), 'v1')

test('a revert to the snapshot also replaces a gentler rollback', { timeout: 600_000 }, async () => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(
    `--program ${folder} --ready /healthz -- {node} notes.mjs {data}/notes.db {port}`,
    1
  )
  await peer.until('serves', ({ served }) => served !== undefined)
  await fetchJson(peer, '/notes', { text: 'old' })
  await author.succeed(`release ${folder} --back exact ${quickReleaseOptions}`)
  await fetchJson(peer, '/notes', { text: 'newer' })

  const reverting = author.succeed(`revert --on snapshot ${quickReleaseOptions}`)
  await peer.until('asks its operator', ({ problems }) => problems.join().includes('instar peer approve 3'))
  expect(await fetchJson(peer, '/notes')).toHaveLength(2)
  await peer.control.approve(3)
  await reverting
  expect(await fetchJson(peer, '/notes')).toEqual([{ id: 1, text: 'old', done: false }])
})
