import { readFileSync, rmSync } from 'node:fs'
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'
import {
  beginUpload,
  createPostCall,
  keepCalling,
  openWebSocket,
  overlapServerSource,
  pollOptions,
  sendWebSocketMessage,
  untilReleaseExited
} from './overlap.js'
import { untilRunsVersion } from './shell-image.js'

/** Notes its run, and then waits until the test deletes the file `busy`. */
const onUpgrade = `#!/bin/sh
[ -z "$INSTAR_REHEARSAL" ] || exit 0
touch ~/busy; printf once >> ~/ran
while [ -e ~/busy ]; do sleep 0.1; done`

test('releases overlap in both directions, and running work ends where it began', async () => {
  const author = await AuthorWorkspace.with({
    'one/main.mjs': overlapServerSource('one'),
    'two/main.mjs': overlapServerSource('two'),
    'two/up': onUpgrade
  })
  const [peer] = await author.start('--program one -- {node} main.mjs', 1)
  expect(await fetchJson(peer, '/')).toBe('one')
  const callers = keepCalling(createPostCall(peer))
  const [endUpload, socket] = [beginUpload(peer), await openWebSocket(peer)]

  const plan = await author.succeed('release two --overlap --on-upgrade ./up --yes --stable 1h --no-wait')
  for (const words of ['Both releases run at once', 'keeps those to shared databases'])
    expect(plan.replace(/\s+/g, ' ')).toContain(words)
  const ran = () => readFileSync(author.path('peer-1/home/ran'), 'utf8')
  await expect.poll(ran, pollOptions).toBe('once')
  expect(await fetchJson(peer, '/')).toBe('one')
  rmSync(author.path('peer-1/home/busy'))
  await untilRunsVersion(peer, 2)
  expect([await fetchJson(peer, '/'), await sendWebSocketMessage(socket), await endUpload()]).toEqual([
    'two',
    'one',
    'one'
  ])
  socket.destroy()
  await untilReleaseExited(peer, 'one')

  const later = await openWebSocket(peer)
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect([await fetchJson(peer, '/'), await sendWebSocketMessage(later)]).toEqual(['one', 'two'])
  later.destroy()
  await untilReleaseExited(peer, 'two')
  expect(await callers.stop()).toEqual(['one', 'two', 'one'])
  expect(ran()).toBe('once')
})
