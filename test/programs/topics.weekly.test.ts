import { spawn } from 'node:child_process'
import { appendFile, cp, writeFile } from 'node:fs/promises'
import { DevProcess, type LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import {
  awaitLine,
  buildFeed,
  configureFeed,
  createFeedAuthor,
  listPosts,
  patiently,
  startFeedLine,
  upgradeFeed,
  writeVariant
} from './topics.js'

const timeout = 600_000
const manually = '--yes --schedule manual --probation 0s --no-wait'
const json =
  '{ encode: post => Buffer.from(JSON.stringify(post)), decode: bytes => JSON.parse(Buffer.from(bytes).toString()) }'

async function sendOldPosts(peer: LocalPeer, prefix: string, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await fetchJson(peer, '/posts', { id: `${prefix}${i}`, text: prefix })
}

test('a release that changes the format without its contract stops at its first peer', { timeout }, async () => {
  const author = await createFeedAuthor()
  const { peers } = await startFeedLine(author, 2)
  const [first, second] = peers as [LocalPeer, LocalPeer]
  await sendOldPosts(second, 'before', 3)
  const countCalls = async () => (await first.status()).callsPerVersion[1]?.calls ?? 0
  const calls = await countCalls()
  await expect.poll(countCalls, patiently).toBeGreaterThanOrEqual(calls + 3)

  // The application refuses to start with other fields than its contract has.
  await author.succeed(`release v2/dist ${manually} --stable 1h`)
  await first.until('knows version 2', ({ newest }) => newest === 2)
  await author.succeed('peer approve 2')
  await expect.poll(() => author.succeed('log'), patiently).toContain('build the application again')

  // Only the trial can notice another codec.
  await writeVariant(author, 'v1/posts.ts', 'v1/posts.ts', 'cbor)', `${json})`)
  await buildFeed(author, 'v1')
  await author.succeed(`release v1/dist ${manually} --stable 1h --supersedes 2`)
  await upgradeFeed(author, first, 3)
  await awaitLine(peers)
  await sendOldPosts(second, 'after', 25)
  const { problems } = await first.until('doubts the release', status => status.problems.length > 0)
  expect(problems.join()).toContain('the topic /feed/posts accepted most messages before, and now refuses most of them')
})

test('an application whose contract lacks its topic says so, and does not start', { timeout }, async () => {
  const author = await createFeedAuthor()
  await writeVariant(author, 'v1/program.ts', 'v1/program.ts', "'Feed', { posts }", "'Feed', {}")
  const [peer] = await author.start('--class v1/program.ts', 1, '--allow-programs')
  await configureFeed(peer, await reserveFreePort(), undefined)
  await expect.poll(() => author.succeed('log'), patiently).toContain('lacks the topic /feed/posts')
})

test('the entries of retired and reverted contracts stay convertible, also at a new peer', { timeout }, async () => {
  const author = await createFeedAuthor()
  const { peers, ports } = await startFeedLine(author, 2)
  const [first, second] = peers as [LocalPeer, LocalPeer]
  await sendOldPosts(first, 'one', 1)
  await author.succeed(`release v2/add-tags.ts ${quickReleaseOptions} --schedule eager --retire-after 1s`)
  await fetchJson(first, '/posts', { id: 'two', body: 'two', tags: [] })

  // Version 3 changes only the encoding.
  await cp(author.path('v2'), author.path('v3'), { recursive: true })
  await writeVariant(author, 'v2/posts.ts', 'v3/posts.ts', 'cbor)', `${json})`)
  await cp(author.path('v1/program.ts'), author.path('v3/program.ts'))
  await buildFeed(author, 'v3')
  expect(await author.fail(2, `release v3/program.ts ${quickReleaseOptions} --narrows posts`)).toContain(
    'needs { revision: 2 } in topic(…)'
  )
  await writeVariant(author, 'v2/posts.ts', 'v3/posts.ts', 'cbor)', `${json}, { revision: 2 })`)
  await buildFeed(author, 'v3')
  await writeFile(
    author.path('v3/use-json.ts'),
    `import { defineUpgrade } from '@instar/simulator-runtime'
    import v2 from '../v2/add-tags.ts'
    import v3 from './program.ts'
    export default defineUpgrade({ from: v2.to, to: v3, changes: [] })`
  )
  await author.succeed(`release v3/use-json.ts ${manually} --stable 1h`)
  await upgradeFeed(author, first, 3)
  await awaitLine(peers)
  await fetchJson(first, '/posts', { id: 'three', body: 'three', tags: ['x'] })
  await expect.poll(() => listPosts(second), patiently).toHaveLength(3)
  await author.succeed(`revert ${quickReleaseOptions}`)
  await first.until('has retired version 1', ({ running, served }) => running.version === 2 && served![0] > 1)

  const late = author.network.addPeer('late')
  await late.start({ words: ['--http', '0', '--allow-programs'] })
  await configureFeed(late, await reserveFreePort(), ports[1])
  const expected = [
    { id: 'one0', body: 'one', tags: [] },
    { id: 'two', body: 'two', tags: [] },
    { id: 'three', body: 'three', tags: ['x'] }
  ]
  for (const peer of [first, second, late]) await expect.poll(() => listPosts(peer), patiently).toMatchObject(expected)

  // A converter can be corrected even after the retirement of its contract.
  await writeVariant(author, 'v2/add-tags.ts', 'v2/add-tags.ts', 'tags: []', "tags: ['old']")
  await author.succeed(`release v2/add-tags.ts ${quickReleaseOptions} --schedule eager`)
  await expect
    .poll(() => listPosts(late), patiently)
    .toContainEqual(expect.objectContaining({ id: 'one0', tags: ['old'] }))
})

test('broadcasts of an old version delay its retirement, but not beyond --retire-by', { timeout }, async () => {
  const author = await createFeedAuthor()
  const { peers, ports } = await startFeedLine(author, 1)
  const [first] = peers
  // The stranger runs the application from before its adoption, without a peer.
  await buildFeed(author, 'plain')
  const port = await reserveFreePort()
  const env = { FRIENDS: `/ip4/127.0.0.1/tcp/${ports[0]}` }
  const stranger = spawn(process.execPath, ['plain/dist/feed.mjs', 'plain', `${port}`], { cwd: author.path(''), env })
  let sent = 0
  const post = () =>
    fetch(`http://127.0.0.1:${port}`, { method: 'POST', body: JSON.stringify({ id: `${++sent}`, text: 'a' }) })
  // The stranger may not listen yet.
  const posting = setInterval(() => void post().catch(() => undefined), 200)
  onTestFinished(() => (clearInterval(posting), void stranger.kill('SIGKILL')))
  const countBroadcasts = async () => (await listPosts(first)).filter(each => each.source === 'broadcast').length
  await expect.poll(countBroadcasts, patiently).toBeGreaterThan(0)

  const releasedMs = Date.now()
  await author.succeed(`release v2/add-tags.ts ${quickReleaseOptions} --retire-after 8s --retire-by 60s`)
  await first.until('names the topic', ({ needed }) => needed[0]?.callers[0]?.peer === 'topic /feed/posts')
  expect((await listPosts(first)).at(-1)).toMatchObject({ body: 'a', tags: [] })
  await first.until('has retired version 1', ({ served }) => served?.[0] === 2, 180_000)
  expect(Date.now() - releasedMs).toBeGreaterThan(60_000)
  await expect.poll(() => author.succeed('log'), patiently).toContain('version 1 is retired at this peer')
})

test('instar dev runs the application on several peers', { timeout }, async () => {
  const author = await createFeedAuthor()
  const port = (await reserveFreePort()) - 200
  await writeFile(author.path('values'), `FRIENDS=/ip4/127.0.0.1/tcp/${port + 200}`)
  const words = ['v1/program.ts', 'v2/add-tags.ts', '--peers', '2', '--config', 'values', '--port', `${port}`]
  const dev = new DevProcess(words, author.path(''))
  onTestFinished(() => dev.stop().then(() => undefined))
  const [upgraded, old] = (await dev.next('ready')).peers.map(each => ({ httpUrl: each.http }) as LocalPeer) as [
    LocalPeer,
    LocalPeer
  ]
  await dev.next('upgraded', 'u')
  await awaitLine([upgraded, old])
  await fetchJson(upgraded, '/posts', { id: 'a', body: 'b', tags: [] })
  await expect.poll(() => listPosts(old), patiently).toEqual([{ id: 'a', text: 'b', source: 'broadcast' }])
  await appendFile(author.path('v2/dist/feed.mjs'), '// a new build')
  await dev.next('released')
})
