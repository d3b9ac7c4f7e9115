import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { fetchJson } from '../fixtures/releases.js'
import { cascadingDeleteScript, sqlScript, startForum } from './forum.js'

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

test(
  'R28: only the local operator learns what lost rows have in common, and the authors declare them',
  needs('bubblewrap'),
  async () => {
    const { author, peer, toRelease } = await startForum(
      sqlScript(`CREATE TABLE options AS SELECT iif(i > 150, '_transient_', 'setting') || i AS name,
      iif(i = 1, 'none', 'default') AS theme FROM n LIMIT 180`)
    )
    const events = author.path('events')
    await peer.stop()
    await peer.start({ words: ['--set', 'shareOutput=true', '--set', `notify=cat >> ${events}`] })
    const migration = sqlScript(`DELETE FROM options WHERE name GLOB '_transient_*';
    UPDATE options SET theme = NULL WHERE theme = 'none'`)
    const stopped = await author.fail(1, toRelease(migration))
    expect(stopped).toContain('options: 180 rows before, 150 after')
    await expect.poll(() => readFileSync(events, 'utf8'), { timeout: 60_000 }).toContain('loses data')
    expect(stopped + readFileSync(events, 'utf8')).not.toContain('_transient_')
    expect(await author.succeed('status')).toContain(`release again with --drops 'options.name=_transient_*'`)

    const released = await author.succeed(`${toRelease(migration)} --drops options.name=_transient_*,options.theme`)
    expect(released).toContain('dropped data on purpose (options.name=_transient_*: 30 rows before, 0 after')
    expect(released).toContain('options.theme: 150 filled cells before, 149 after')
  }
)
