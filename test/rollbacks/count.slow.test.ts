import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { fetchJson } from '../fixtures/releases.js'
import { cascadingDeleteScript, startForum } from './forum.js'

test('R28: a release that loses rows stops without traffic, until it declares them', needs('bubblewrap'), async () => {
  const { author, peer, toRelease } = await startForum()
  const loss = '(comments: 1,204 rows before, 0 after)'
  expect(await author.fail(1, toRelease(cascadingDeleteScript))).toContain(loss)

  await author.run('resume 2 --yes')
  expect(await author.fail(1, 'peer rehearse')).toContain(loss)
  expect(await fetchJson(peer, '/comments', {})).toBe(1204)

  const released = await author.succeed(`${toRelease(cascadingDeleteScript)} --drops comments,drafts`)
  expect(released).toContain('The upgrade deletes data in comments, drafts')
  expect(released).toContain(`dropped data on purpose ${loss}`)
  expect(await fetchJson(peer, '/comments', {})).toBe(0)
})
