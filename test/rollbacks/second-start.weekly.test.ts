// The second start of a rehearsal and its control, with real peers.

import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { fetchJson } from '../fixtures/releases.js'
import { sqlScript, startForum } from './forum.js'

const options = { ...needs('bubblewrap'), timeout: 600_000 }
/** Returns a script that runs `script` at each start on the rehearsal's copy, except the first one of its release. */
const atRestart = (script: string): string => `if (process.env.INSTAR_REHEARSAL) {
  const mark = 'started-' + require('node:crypto').hash('md5', fs.readFileSync(__filename))
  if (fs.existsSync(mark)) { ${script} } else fs.writeFileSync(mark, '') }`
const deleteComments = sqlScript('DELETE FROM comments')
const bulk = "fs.writeFileSync('film', Buffer.alloc(70e6))"

test('a release stops if its second start loses data or fails', options, async () => {
  const { author, peer, toRelease } = await startForum()
  expect(await author.fail(1, toRelease(atRestart(deleteComments)))).toContain('comments: 1,204 rows before, 0 after')
  expect(await author.fail(1, toRelease(atRestart('process.exit(3)')))).toContain('starts once, but not a second time')
  expect(await fetchJson(peer, '/comments')).toBe(1204)
})

test('the second start finds the files that the first one has written to its home folder', options, async () => {
  const { author, toRelease } = await startForum()
  const key = `const key = process.env.HOME + '/key'
    if (!fs.existsSync('encrypted')) for (const each of [key, 'encrypted']) fs.writeFileSync(each, '', { flag: 'wx' })
    fs.readFileSync(key)`
  await author.succeed(toRelease(key))
})

test('a slow second start is no part of the predicted pause', options, async () => {
  const { author, peer, toRelease } = await startForum()
  const slow = atRestart('Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 15_000)')
  await author.succeed(`${toRelease(slow)} --schedule manual --no-wait`)
  await peer.until('has rehearsed', it => it.versions.some(each => each.version === 2 && each.rehearsed))
  const { pauseMs, elapsedMs } = await peer.control.rehearse(2)
  expect(elapsedMs - pauseMs).toBeGreaterThan(15_000)
})

test('a release passes if the old release cannot restart on the copy either', options, async () => {
  const { author, toRelease } = await startForum('', atRestart('process.exit(3)'))
  await author.succeed(toRelease(atRestart('process.exit(3)')))
  expect(await author.succeed('status')).toContain('the new release does not start a second time on the copy')
})

test.for([
  ['a plain copy', ''],
  ['an overlay', bulk]
])('data that the old release loses too is no loss on %s, but a larger loss is', options, async ([, more]) => {
  const purge = atRestart(sqlScript('DELETE FROM comments WHERE rowid <= 204'))
  // The status of all posts expires after three seconds, which is longer than the old release runs before the first count.
  const expiry = `if (process.env.INSTAR_REHEARSAL) setTimeout(() => { ${sqlScript("UPDATE posts SET title = 'offline'")} }, 3000)`
  const settling = `isSettled = false; setTimeout(() => (isSettled = true), 3500)`
  const { author, toRelease } = await startForum(more, `${purge}\n${expiry}`)
  const release = (script: string) => `${toRelease(`${script}\n${expiry}\n${settling}`)} --settled /settled`
  expect(await author.fail(1, release(atRestart(deleteComments)))).toContain('(comments: 1,000 rows before, 0 after)')
  await author.succeed(release(purge))
  expect(await author.succeed('status')).toContain('2,508 rows')
})
