import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { defineContract } from '@instar/client'
import { createPeer } from '@instar/node'
import { expect, onTestFinished, test } from 'vitest'
import { counter } from '../fixtures/counter.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'

const fixture = (name: string): string => join(import.meta.dirname, '../fixtures', name)
const patiently = { timeout: 60_000 }

/** Runs `instar call value --watch` until the returned `interrupt`, which resolves with the exit code. */
function startWatching({ network }: AuthorWorkspace, ...words: string[]) {
  const values: number[] = []
  let pressCtrlC: () => void
  const ended = runCliCaptured(['call', 'value', '--watch', '--json', ...words], {
    cwd: network.directory,
    readLine: () => network.clientTicket(),
    out: line => void values.push((JSON.parse(line) as { result: number }).result),
    onInterrupt(listener) {
      pressCtrlC = listener
      return () => undefined
    }
  })
  const interrupt = async (): Promise<number> => {
    pressCtrlC()
    return (await ended).code
  }
  return { values, interrupt }
}

test('an embedded peer calls, watches and reports through an upgrade and a revert, and commands watch through a kill', async () => {
  const author = await AuthorWorkspace.with({})
  const [first] = await author.start(`--class ${fixture('counter.ts')}`, 1)
  const ticket = /instar1\S+/.exec(await author.succeed('ticket --keys keys'))![0]
  const peer = await createPeer({ dataDirectory: author.path('own'), ticket, listen: ['/ip4/127.0.0.1/tcp/0'] })
  onTestFinished(() => peer.stop())
  const events: string[] = []
  for (const type of ['switch', 'commit', 'rollback'] as const)
    peer.addEventListener(`version:${type}`, ({ detail }) => void events.push(`${type} ${detail.version}`))
  const joined: string[] = []
  peer.addEventListener('member:join', ({ detail }) => void joined.push(detail.id))
  await peer.start()

  const own = peer.object(counter, { deadlineMs: 60_000 })
  const seen: number[] = []
  const watching = (async () => {
    for await (const { value } of own.value.watch()) seen.push(value)
  })()
  const results = [await own.increment()]
  await expect.poll(() => joined, patiently).toContain(first.id)
  const unpublished = defineContract('Counter', { value: counter.methods.value })
  await expect(peer.object(unpublished, { deadlineMs: 50 }).value()).rejects.toThrow(
    'no served version has this contract'
  )
  expect(await peer.object(unpublished, { version: 1 }).value()).toBe(1)

  const commands = [
    ['--data', 'peer-1'],
    ['--ticket', '-'],
    ['--data', 'own', '--peer', first.id]
  ].map(words => startWatching(author, ...words))
  await expect.poll(() => commands.map(each => each.values), patiently).toEqual([[0], [0], [0]])
  await first.kill()
  await first.start()
  await author.succeed('call increment --timeout 60s')
  await expect.poll(() => commands.map(each => each.values.join()), patiently).toEqual(['0,1', '0,1', '0,1'])
  expect(await Promise.all(commands.map(each => each.interrupt()))).toEqual([0, 0, 0])
  expect((await author.run('call increment --watch')).err).toMatch(/^instar: .*query.*\n$/)

  async function incrementThrough(command: string, event: string): Promise<void> {
    const increment = async (): Promise<void> => {
      while (events.at(-1) !== event) results.push(await own.increment())
    }
    await Promise.all([author.succeed(command), increment()])
  }
  const eagerly = `${quickReleaseOptions} --schedule eager --no-wait`
  await incrementThrough(`release ${fixture('counter-extended.ts')} ${eagerly}`, 'commit 2')
  await incrementThrough(`revert ${eagerly}`, 'commit 3')
  expect(events).toEqual(['switch 1', 'switch 2', 'commit 2', 'rollback 2', 'switch 3', 'commit 3'])
  expect(results).toEqual(results.map((_, i) => i + 1))
  await expect.poll(() => seen.at(-1), patiently).toBe(results.length)

  await peer.stop()
  await watching
  await expect(own.value()).rejects.toMatchObject({ code: 'Stopped' })
})
