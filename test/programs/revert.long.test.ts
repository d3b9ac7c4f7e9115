import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const folder = join(dirname(exampleModule('notes/v1')), 'v1')

test(
  'each operator approves a revert to the snapshot, which also replaces a gentler rollback',
  { timeout: 600_000 },
  async () => {
    const author = await AuthorWorkspace.with({})
    const peers = await author.start(
      `--program ${folder} --ready /healthz -- {node} notes.mjs {data}/notes.db {port}`,
      2
    )
    for (const peer of peers) {
      await peer.until('serves', ({ served }) => served !== undefined)
      await fetchJson(peer, '/notes', { text: 'old' })
    }
    for (const [revert, release] of [
      [3, `${folder} --back exact`],
      [5, exampleModule('notes/v2')]
    ] as const) {
      await author.succeed(`release ${release} ${quickReleaseOptions} --schedule eager`)
      for (const peer of peers) await fetchJson(peer, '/notes', { text: 'newer' })
      if (revert === 5) expect(await author.fail(2, 'revert --on current --yes')).toContain('contract has not changed')
      const reverting = author.succeed(`revert --on snapshot ${quickReleaseOptions}`)
      await peers[0].until('hears that the other peer waits', status =>
        status.peers.some(({ versions }) =>
          versions.some(each => each.reason?.includes(`instar peer approve ${revert}`))
        )
      )
      for (const peer of peers) {
        expect(await fetchJson(peer, '/notes')).toHaveLength(2)
        await peer.control.approve(revert)
        await peer.until('has committed the revert', ({ floor }) => floor === revert)
        expect(await fetchJson(peer, '/notes')).toEqual([{ id: 1, text: 'old', done: false }])
      }
      await reverting
    }
  }
)
