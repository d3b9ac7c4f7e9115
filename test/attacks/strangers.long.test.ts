import { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { startProbingStranger } from './curious-stranger.js'

const files = {
  'one/main.mjs': `(await import('node:http')).createServer((_, response) => response.end('1')).listen(process.argv[2], '127.0.0.1')`,
  'two/main.mjs': `throw new Error('The migration of db-password is missing')`,
  'three/main.mjs': `console.error('connecting\\nno login with db-password'); process.exit(1)`
}

test('strangers get no command line and no output, and support members get output only where it is shared', async () => {
  const author = await AuthorWorkspace.with(files)
  const [first, other] = await author.start('--program one -- {node} main.mjs {port}', 2)
  const canary = other!
  const stranger = new LocalPeer('stranger', author.path('stranger'), () => author.network.ticket())
  onTestFinished(() => stranger.stop())
  await stranger.start({ words: ['--allow-programs', '--http', '0'] })
  const release = (folder: string) =>
    author.fail(1, `release ${folder} ${quickReleaseOptions} --schedule canary:${canary.id}`)

  // The author's own peer does not even rehearse the releases, so only the canary fails.
  await author.succeed('halt --local')
  const kind = await release('two')
  expect(kind).toMatch(/failed at peer peer-2: its program ended before it was ready\. .*instar why at that peer/)
  const atMember = [kind, await first.status(), await first.control.why(canary.id), await first.control.rollOut()]
  expect(JSON.stringify(atMember)).not.toContain('db-password')
  for (const own of [await canary.control.why(), await canary.control.rollOut()])
    expect(JSON.stringify(own)).toContain('exit code 1, Error: The migration of db-password is missing')

  await canary.stop()
  await canary.start({ words: ['--set', 'shareOutput=true'] })
  await first.until('is connected', ({ peers }) => peers.some(each => each.peer === canary.id && each.connected))
  expect(await release('three')).toMatch(/failed at peer peer-2: .*no login with db-password/)
  expect(await author.succeed('why peer-2')).toContain('  connecting\n  no login with db-password')

  await stranger.control.catchUp()
  const heard = await stranger.until('has heard of the failure', ({ peers }) =>
    peers.some(({ versions }) => versions.some(each => each.version === 3 && each.phase === 'failed'))
  )
  expect(JSON.stringify([heard, await stranger.control.why(canary.id)])).not.toContain('db-password')
  expect((await stranger.control.trustDocuments()).descriptors).toEqual([])
  expect(heard.problems.join()).toContain(`instar member admit ${stranger.id}`)

  // This network is not private, so the questions that fail in a private one get answers.
  const learnt = await (await startProbingStranger(await author.network.ticket())).learnt()
  for (const each of [canary.id, '"name":"peer-2"']) expect(learnt).toContain(each)
  expect(learnt).not.toContain('db-password')

  await author.succeed(`member admit ${stranger.id}`)
  await stranger.until('serves', ({ served }) => served !== undefined)
  expect(await fetchJson(stranger, '/')).toBe(1)
})
