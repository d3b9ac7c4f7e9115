import { once } from 'node:events'
import { readFile, rm } from 'node:fs/promises'
import { request, type IncomingMessage } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/**
 * The file `job` stands for work in progress. An upload begins a job, and release `two` begins its background migration when it starts.
 * In a rehearsal, that migration ends at once. A release refuses to start on data with unfinished work.
 */
const server = (release: string): string => `
import { existsSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port] = process.argv.slice(2)
const job = data + '/job'
if (existsSync(job)) process.exit(1)
if ('${release}' === 'two' && !process.env.INSTAR_REHEARSAL) writeFileSync(job, 'migration')
createServer((request, response) => {
  if (request.url === '/idle' && existsSync(job)) response.statusCode = 503
  request.resume().on('end', () => {
    if (request.method === 'POST') writeFileSync(job, 'print')
    response.end('"${release}"')
  })
}).listen(Number(port), '127.0.0.1')`

test('an upload, the job that it begins, and a background migration all finish', async () => {
  const releases = Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, server(name)]))
  const author = await AuthorWorkspace.with({ ...releases, 'data/text': '' })
  await author.succeed(
    'network create --no-passphrase --program one --adopt data --settled /idle -- {node} main.mjs {data} {port}'
  )
  const peer = author.network.addPeer('first')
  await peer.start({ words: ['--http', '0', '--set', 'timing.drainMs=3000'] })
  const waitsFor = (version: number, words: string) =>
    peer.until(`waits for ${words}`, ({ versions }) =>
      versions.some(each => each.version === version && each.reason?.includes(words))
    )
  const job = author.path('data/job')
  expect(await fetchJson(peer, '/')).toBe('one')

  const upload = request(new URL('/', peer.httpUrl), { method: 'POST' })
  const sending = setInterval(() => upload.writableEnded || upload.write('x'), 50)
  onTestFinished(() => clearInterval(sending))
  await author.succeed(`release two ${quickReleaseOptions} --no-wait`)
  await waitsFor(2, 'uploads')
  const [answer] = (await once(upload.end(), 'response')) as [IncomingMessage]
  expect(answer.resume().statusCode).toBe(200)

  await waitsFor(2, 'does not pass its `settled` check')
  expect(await author.succeed('why')).toContain('gave the status 503')
  expect(await author.succeed(`release three ${quickReleaseOptions} --no-wait --settled none`)).toContain(
    '- setting settled: "/idle", from the next upgrade on'
  )
  expect([await fetchJson(peer, '/'), await readFile(job, 'utf8')]).toEqual(['one', 'print'])
  await rm(job)

  await waitsFor(3, 'does not pass its `settled` check')
  expect([await fetchJson(peer, '/'), await readFile(job, 'utf8')]).toEqual(['two', 'migration'])
  await rm(job)
  await peer.until('has committed', ({ floor }) => floor === 3)
})
