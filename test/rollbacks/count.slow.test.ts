import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { http } from '../fixtures/releases.js'
import { cascade, openForum } from './forum.js'

test('R28: a release that loses rows stops without traffic, until it declares them', needs('bubblewrap'), async () => {
  const { author, peer, toRelease } = await openForum()
  const loss = '(comments: 1,204 rows before, 0 after)'
  expect(await author.fail(1, toRelease(cascade))).toContain(loss)

  await author.run('resume 2 --yes')
  expect(await author.fail(1, 'peer rehearse')).toContain(loss)
  expect(await http(peer, '/comments', {})).toBe(1204)

  const released = await author.succeed(`${toRelease(cascade)} --drops comments,drafts`)
  expect(released).toContain('DROPS DATA: peers accept any loss in comments, drafts')
  expect(released).toContain(`dropped data on purpose ${loss}`)
  expect(await http(peer, '/comments', {})).toBe(0)
})
