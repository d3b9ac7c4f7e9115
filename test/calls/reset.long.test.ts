import { createClient } from '@instar/client/fetch'
import { expect, onTestFinished, test } from 'vitest'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace } from '../fixtures/releases.js'

test('a subscriber gets a reset after a rollback to a copy and after a restore, but not after a kill', async () => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(`--class ${fixtureModule('counter')}`, 1)
  const url = new URL(peer.httpUrl)
  const restart = () => peer.start({ words: ['--http', url.port] })
  const client = createClient(counter, { url })
  const ended = new AbortController()
  onTestFinished(() => ended.abort())
  function watch(lastEventId?: string) {
    const events = client.value.watch([], { lastEventId, signal: ended.signal })
    return async () => (await events.next()).value as { id: string }
  }
  const next = watch()
  const { id } = await next()

  await author.succeed(`release ${fixtureModule('counter-by-two')} --back copy --probation 1h --yes --no-wait`)
  await peer.until('runs version 2', ({ running }) => running.version === 2)
  await client.increment()
  expect(await next()).toEqual({ value: 2, isReset: false, id })
  await author.succeed('halt --local 2 --yes')
  expect(await next()).toMatchObject({ value: 0, isReset: true })

  await author.succeed('peer backup backup.tar')
  await peer.kill().then(restart)
  await client.increment()
  expect(await next()).toMatchObject({ value: 1, isReset: false })
  expect(await watch(id)()).toMatchObject({ value: 1, isReset: true })

  await peer.kill()
  await author.succeed('peer restore backup.tar --yes')
  await restart()
  expect(await next()).toMatchObject({ value: 0, isReset: true })
})
