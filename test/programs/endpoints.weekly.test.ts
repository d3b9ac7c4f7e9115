import { readFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

const timeout = 240_000

const worker = (release: string): string => `
import { appendFileSync } from 'node:fs'
appendFileSync(process.argv[2] + '/starts', '${release} ')
setInterval(() => {}, 1000)`

test('a worker without a port is upgraded, and a release that exits is not', { timeout }, async () => {
  const author = await AuthorWorkspace.with({
    'data/starts': '',
    'one/main.mjs': worker('one'),
    'two/main.mjs': worker('two'),
    'broken/main.mjs': 'process.exit(1)'
  })
  const [peer] = await author.start('--program one --adopt data --endpoint none -- {node} main.mjs {data}', 1)
  const starts = () => expect.poll(() => readFile(author.path('data/starts'), 'utf8'), { timeout })
  await starts().toBe('one ')
  expect(await fetchJson(peer, '/')).toMatchObject({ status: 404 })
  await author.succeed(`release two ${quickReleaseOptions}`)
  await starts().toBe('one two ')
  expect(await peer.status()).toMatchObject({ floor: 2, endpoints: [] })
  expect(await author.fail(1, 'release broken --yes --stable 1h')).toContain('Version 3 failed')
  await starts().toBe('one two two ')
})

test('a worker without --endpoint none gets that advice, and a release repairs it', { timeout }, async () => {
  const author = await AuthorWorkspace.with({ 'one/main.mjs': worker('one') })
  const create = 'network create --no-passphrase --program one --start-timeout 1s -- {node} main.mjs {data}'
  expect(await author.succeed(create)).toContain('If it is a worker, add --endpoint none')
  const peer = author.network.addPeer('first')
  await peer.start()
  const { problems } = await peer.until('gives advice', status => status.problems.join().includes('--endpoint none'))
  expect(problems.join()).not.toContain('server that is down')
  await author.succeed(`release one ${quickReleaseOptions} --endpoint none`)
  expect(await peer.status()).toMatchObject({ running: { version: 2 }, endpoints: [] })
})
