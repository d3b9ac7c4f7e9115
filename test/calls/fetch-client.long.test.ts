import { createClient } from '@instar/client/fetch'
import { expect, onTestFinished, test } from 'vitest'
import { extended } from '../fixtures/counter-extended.js'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

test('a page keeps its watch, and each command runs once, through an extension, a killed peer and a revert', async () => {
  const author = await AuthorWorkspace.with({})
  const [peer] = await author.start(`--class ${fixtureModule('counter')}`, 1, '--http-public')
  const url = new URL(peer.httpUrl)
  const client = createClient(counter, { url })
  const events = client.value.watch()
  const seen: number[] = []
  const watching = (async () => {
    for await (const { value } of events) seen.push(value)
  })()
  onTestFinished(async () => {
    await Promise.all([events.return?.(), watching])
  })

  let count = 0
  async function incrementDuring(step: Promise<unknown>): Promise<void> {
    const progress = { isDone: false }
    const done = step.finally(() => (progress.isDone = true))
    while (!progress.isDone) expect(await client.increment()).toBe(++count)
    await done
    await expect.poll(() => seen.at(-1), { timeout: 20_000 }).toBe(count)
  }

  await incrementDuring(author.succeed(`release ${fixtureModule('counter-extended')} ${quickReleaseOptions}`))
  const newer = createClient(extended, { url })
  expect(await newer.isEven()).toBe(count % 2 === 0)

  const words = ['--http', url.port, '--http-public']
  await incrementDuring(peer.kill().then(() => peer.start({ words })))
  await incrementDuring(author.succeed(`revert ${quickReleaseOptions}`))
  expect(await createClient(counter, { url }).value()).toBe(count)
  await expect(newer.isEven.watch().next()).rejects.toMatchObject({ code: 'Superseded' })
  expect(seen).toEqual([...new Set(seen)].sort((a, b) => a - b))
})
