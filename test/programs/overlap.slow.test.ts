import { readFileSync, rmSync } from 'node:fs'
import { expect, test } from 'vitest'
import { Author, http } from '../fixtures/releases.js'
import { ask, beginUpload, hasEnded, keepCalling, openWebSocket, patience, post, server } from './overlap.js'
import { runs } from './shell-image.js'

/** Notes its run, and then waits until the test deletes the file `busy`. */
const onUpgrade = `#!/bin/sh
[ -z "$INSTAR_REHEARSAL" ] || exit 0
touch ~/busy; printf once >> ~/ran
while [ -e ~/busy ]; do sleep 0.1; done`

test('releases overlap in both directions, and running work ends where it began', { timeout: 240_000 }, async () => {
  const author = await Author.with({
    'one/main.mjs': server('one'),
    'two/main.mjs': server('two'),
    'two/up': onUpgrade
  })
  const [peer] = await author.start('--program one -- {node} main.mjs', 1)
  expect(await http(peer, '/')).toBe('one')
  const callers = keepCalling(post(peer))
  const [endUpload, socket] = [beginUpload(peer), await openWebSocket(peer)]

  const plan = await author.succeed('release two --overlap --on-upgrade ./up --yes --stable 1h --no-wait')
  for (const words of ['RUN AT ONCE', 'other services STAY', 'Instar >=0.4.0'])
    expect(plan.replace(/\s+/g, ' ')).toContain(words)
  const ran = () => readFileSync(author.path('peer-1/home/ran'), 'utf8')
  await expect.poll(ran, patience).toBe('once')
  expect(await http(peer, '/')).toBe('one')
  rmSync(author.path('peer-1/home/busy'))
  await runs(peer, 2)
  expect([await http(peer, '/'), await ask(socket), await endUpload()]).toEqual(['two', 'one', 'one'])
  socket.destroy()
  await hasEnded(peer, 'one')

  const later = await openWebSocket(peer)
  await peer.control.rollBack(2)
  await runs(peer, 1)
  expect([await http(peer, '/'), await ask(later)]).toEqual(['one', 'two'])
  later.destroy()
  await hasEnded(peer, 'two')
  expect(await callers.stop()).toEqual(['one', 'two', 'one'])
  expect(ran()).toBe('once')
})
