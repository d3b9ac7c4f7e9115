/**
 * Returns the source of a server that responds with its release name, its data and its third argument. After a request to `/break`, the
 * release exits at each start.
 */
export const releaseServerSource = (release: string): string => `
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
/** The author's folder: some releases, and data to adopt. */
export const files = {
  word: 'hello',
  'data/text': 'adopted',
  'broken/main.mjs': 'process.exit(1)',
  ...Object.fromEntries(['one', 'two', 'three'].map(name => [`${name}/main.mjs`, releaseServerSource(name)]))
}
export const command = '-- {node} main.mjs {data} {port}'
