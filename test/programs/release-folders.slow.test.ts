import { readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { Author, http, quickly } from '../fixtures/releases.js'

const timeout = 240_000

/** Answers with its release, its data and its third argument. After `/break`, the release exits at each start. */
const server = (release: string): string => `
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port, word = ''] = process.argv.slice(2)
const broken = data + '/broken-${release}'
if (existsSync(broken)) process.exit(1)
createServer((request, response) => {
  if (request.url === '/break') writeFileSync(broken, '')
  const answer = ['${release}', readFileSync(data + '/text', 'utf8'), word].join(' ').trim()
  response.end(JSON.stringify(answer), () => existsSync(broken) && process.exit(1))
}).listen(Number(port), '127.0.0.1')`
const files = {
  word: 'hello',
  'data/text': 'adopted',
  'broken/main.mjs': 'process.exit(1)',
  ...Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, server(name)]))
}
const command = '-- {node} main.mjs {data} {port}'

test('a program is adopted, released, repaired and reverted without a module', { timeout }, async () => {
  const author = await Author.with(files)
  expect(await author.fail(2, `network create --no-passphrase --program . ${command}`)).toContain('would be published')
  const [peer] = await author.start(`--program one --adopt data --ready / ${command}`, 1)
  await peer.until('serves', ({ served }) => served !== undefined)
  expect(await http(peer, '/')).toBe('one adopted')

  expect(await author.fail(2, `release data ${quickly}`)).toContain('including the adopted data')
  expect(await author.fail(1, `release broken ${quickly}`)).toContain('Version 2 failed at peer')
  // No new code runs before the switch, so the probation does not apply.
  expect(await author.succeed('release two --yes --stable 0s --probation 1h')).not.toMatch(
    /probation|being watched|test process/
  )
  expect(await http(peer, '/')).toBe('two adopted')
  await author.succeed('proposal show 3 two')
  await author.fail(1, 'proposal show 3 one')
  expect(await author.fail(2, `release one ${quickly}`)).toContain('is the code of version 1')

  await author.succeed(`release three --back exact ${quickly}`)
  await http(peer, '/break')
  await peer.until('keeps crashing', ({ host }) => host.crashLoop !== undefined)
  await rm(author.path('two'), { recursive: true })
  await author.succeed(`revert ${quickly}`)
  expect(await http(peer, '/')).toBe('two adopted')
})

test(
  'a folder can change the command, and its layout counts as changed without `--back exact`',
  { timeout },
  async () => {
    const author = await Author.with(files)
    const [peer] = await author.start(`--program one --adopt data ${command}`, 1)
    expect(await author.fail(2, `release two ${command} {WORD}`)).toContain('add --config WORD')
    await author.succeed(`release two ${quickly} --no-wait --config WORD ${command} {WORD}`)
    await peer.until('waits for the value', ({ versions }) => versions.some(each => each.reason?.includes('WORD')))
    await author.succeed('service config --set WORD --file word')
    await peer.until('has committed', ({ floor }) => floor === 2)

    expect(await author.fail(1, `revert ${quickly}`)).toContain('Version 2 stays')
    expect(await http(peer, '/')).toBe('two adopted hello')
    await author.succeed(`release one --from 2=one ${quickly}`)
    expect(await http(peer, '/')).toBe('one adopted')
  }
)

test(
  'a later release adds a contract and translators, and a revert runs its reverse migration',
  { timeout },
  async () => {
    const author = await Author.with({})
    const folder = join(dirname(exampleModule('notes/v1')), 'v1')
    const [peer] = await author.start(
      `--program ${folder} --ready /healthz -- {node} notes.mjs {data}/notes.db {port}`,
      1
    )
    await author.succeed(`release ${exampleModule('notes/v2')} ${quickly} --schedule manual --no-wait`)
    await peer.until('serves version 2', ({ served }) => served?.[1] === 2)
    expect(await http(peer, '/notes', { text: 'milk' }, 2)).toEqual({ id: 1, text: 'milk', status: 'open' })

    await peer.control.approve(2)
    await peer.until('has committed', ({ floor }) => floor === 2)
    expect(await http(peer, '/notes', { text: 'tea' })).toEqual({ id: 2, text: 'tea', done: false })

    await author.succeed(`revert ${quickly}`)
    const notes = ['milk', 'tea'].map((text, i) => ({ id: i + 1, text, done: false }))
    expect(await http(peer, '/notes')).toEqual(notes)

    await author.succeed(`release ${exampleModule('notes/v1')} ${quickly}`)
    expect(await peer.status()).toMatchObject({ class: 'Notes' })
    expect(await http(peer, '/notes', undefined, 1)).toEqual(notes)
  }
)

test('a release has the timeouts of the version before, unless it names its own', { timeout }, async () => {
  // Saving takes longer than the default stop timeout of 10 s.
  const slow = `${server('slow')}
    process.on('SIGTERM', () => setTimeout(() => process.exit(writeFileSync(data + '/text', 'saved')), process.env.INSTAR_REHEARSAL ? 0 : 11_000))`
  const author = await Author.with({ ...files, 'slow/main.mjs': slow, 'deaf/main.mjs': 'setInterval(() => {}, 1000)' })
  const [peer] = await author.start(`--program one --adopt data --stop-timeout 1m ${command}`, 1)
  await author.succeed(`release slow ${quickly}`)
  expect(await author.fail(1, `release deaf ${quickly} --start-timeout 1s`)).toContain('not ready within 1000 ms')
  await peer.stop()
  expect(await readFile(author.path('data/text'), 'utf8')).toBe('saved')
})
