// A repair is what its author saw, and it arrives (promises A and B).
import { expect, test } from 'vitest'
import { Author, http, quickly } from '../fixtures/releases.js'

const timeout = 240_000
const command = '-- {node} main.mjs {data} {port}'

/** Answers with its release, its data and its flag, after `check` has had its say. */
const server = (release: string, check = ''): string => `
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port, flag = ''] = process.argv.slice(2)
const text = () => (existsSync(data + '/text') ? readFileSync(data + '/text', 'utf8') : 'old')
${check}
createServer((request, response) => {
  if (request.url === '/unfit') writeFileSync(data + '/unfit', '')
  response.end(JSON.stringify(['${release}', text(), flag].join(' ').trim()))
}).listen(Number(port), '127.0.0.1')`

test('a release after a resumed version keeps its command, and loses no migration', { timeout }, async () => {
  const convert = '#!/bin/sh\nprintf converted >> "$INSTAR_DATA/text"'
  const author = await Author.with({
    'one/main.mjs': server('one'),
    'two/main.mjs': server('two', `if (existsSync(data + '/unfit')) process.exit(1)`),
    ...Object.fromEntries(['three', 'four'].map(name => [`${name}/main.mjs`, server(name)])),
    ...Object.fromEntries(['two', 'four'].map(name => [`${name}/steps/convert`, convert]))
  })
  const [first, unfit = first] = await author.start(`--program one --ready / ${command}`, 2)
  await unfit.until('serves', ({ served }) => served !== undefined)
  await http(unfit, '/unfit')
  await author.fail(1, `release two ${quickly} --schedule eager --migrations steps ${command} --require-login`)
  await author.succeed('resume 2 --yes')
  await first.until(
    'has committed without the other peer',
    ({ floor, peers }) => floor === 2 && peers[0]?.versions[0]?.isExcused === true
  )

  // Only version 2 has the step, so the other peer cannot skip that version.
  const third = await author.run(`release three ${quickly} --migrations none`)
  expect([third.code, third.err]).toEqual([1, expect.stringContaining('release again with --supersedes 2')])
  expect(third.out).toContain('this release waits behind it there')
  expect(await http(first, '/')).toBe('three converted --require-login')
  expect(await http(unfit, '/')).toBe('one old')

  const repair = `release four ${quickly} --migrations steps --supersedes 2`
  expect(await author.fail(2, repair)).toContain(`instar ${repair} --reads 3`)
  expect(await author.succeed(`${repair} --reads 3`)).toMatch(
    /At 1 live peer with version 1, `run` changes from .* to .*--require-login/
  )
  for (const peer of [first, unfit]) expect(await http(peer, '/')).toBe('four converted --require-login')
})

test(
  'a plain release repairs a peer at which the last release keeps the old one from starting',
  { timeout },
  async () => {
    // The home folder outlasts a rollback, like a database that the release has not declared. A rehearsal does not reach it.
    const schema = `process.env.HOME + '/schema-2'`
    const author = await Author.with({
      'one/main.mjs': server('one', `if (existsSync(${schema})) process.exit(1)`),
      'two/main.mjs': server(
        'two',
        `if (!process.env.INSTAR_REHEARSAL) process.exit(writeFileSync(${schema}, '') ?? 1)`
      ),
      'three/main.mjs': server('three')
    })
    const [peer] = await author.start(`--program one --ready / ${command}`, 1)
    await peer.until('serves', ({ served }) => served !== undefined)

    expect(await author.fail(1, `release two ${quickly} --timeout 3s`)).toContain(
      'the old version does not start either'
    )
    expect(await author.succeed(`release three ${quickly}`)).toContain('This release supersedes it')
    expect(await http(peer, '/')).toBe('three old')
    await author.succeed('status --check')
  }
)

test('a release inherits from a halted version, but not from a reverted one', { timeout }, async () => {
  const author = await Author.with(
    Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, server(name)]))
  )
  await author.start(`--program one ${command}`, 1)
  await author.succeed(`release two ${quickly} --schedule manual --no-wait ${command} --require-login`)
  await author.succeed('halt 2 --yes')
  expect(await author.succeed('release three --dry-run')).toContain('--require-login')

  await author.succeed(`revert ${quickly} --reason slow`)
  expect(await author.succeed('release three --dry-run')).not.toContain('--require-login')
})
