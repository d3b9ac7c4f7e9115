// A peer passes a release that is bad for it (R4). test/storm/repairs.slow.test.ts has the variants.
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

test('a peer at which a release crashes goes on to the next one', async () => {
  const names = ['one', 'two', 'three']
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
})
