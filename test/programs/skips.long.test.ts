// A peer passes a release that is bad for it (R4).
import { expect, test } from 'vitest'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

/** Answers with its release and its marks. Release two does not start on data with the mark `unfit`. */
const server = (release: string): string => `
import { readdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port] = process.argv.slice(2)
if (${release === 'two'} && readdirSync(data).includes('unfit')) process.exit(1)
createServer((request, response) => {
  if (request.method === 'POST') writeFileSync(data + request.url, '')
  response.end(JSON.stringify(['${release}', ...readdirSync(data)].join(' ')))
}).listen(Number(port), '127.0.0.1')`

test('a peer at which a release crashes goes on to the next one', { timeout: 240_000 }, async () => {
  const names = ['one', 'two', 'three', 'four', 'five']
  const author = await AuthorWorkspace.with(Object.fromEntries(names.map(name => [`${name}/main.mjs`, server(name)])))
  const [first, unfit = first] = await author.start('--program one --ready / -- {node} main.mjs {data} {port}', 2)
  await unfit.until('serves', ({ served }) => served !== undefined)
  await fetchJson(unfit, '/unfit', {})
  await author.fail(1, `release two ${quickReleaseOptions} --schedule eager`)
  await author.succeed('resume 2 --yes')
  await first.until('goes on alone', ({ floor, peers }) => floor === 2 && peers[0]?.versions[0]?.isExcused === true)

  expect(await author.succeed(`release three ${quickReleaseOptions}`)).not.toContain('--supersedes')
  expect([await fetchJson(first, '/'), await fetchJson(unfit, '/', undefined, 2)]).toEqual(['three', 'three unfit'])
  expect(await author.succeed('why --data peer-2')).toContain('skips it for version 3, because it has failed here')

  await author.succeed('peer policy ask on --data peer-2')
  await author.succeed(`release four ${quickReleaseOptions}`)
  await author.succeed('peer policy ask on')
  await author.succeed('release five --yes --probation 0s --stable 1h --back exact --schedule eager')
  await unfit.until('asks', ({ newest }) => newest === 5)
  expect(await author.succeed('peer approve 5 --data peer-2')).toContain('skips     version 4')
  await unfit.until('tries it', ({ running }) => running.version === 5)
  await fetchJson(unfit, '/later', {})
  await author.succeed('halt --local 5 --yes --data peer-2')
  await unfit.until('has rolled back', ({ running }) => running.version === 3)
  expect(await fetchJson(unfit, '/')).toBe('three unfit')
})
