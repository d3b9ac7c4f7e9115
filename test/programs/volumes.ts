/**
 * Returns the source of a server that responds with its release name and the file `text` of each folder. It first appends the request's
 * path, without the slash, to these files.
 */
const serverSource = (release: string): string => `
import { appendFileSync, globSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [port, ...folders] = process.argv.slice(2)
const files = folders.map(folder => folder + '/text')
if (folders.some(folder => globSync(folder + '/.instar-snapshots/*').length > 0)) throw new Error('sees its snapshots')
if (process.env.INSTAR_REHEARSAL)
  for (const file of files) {
    readFileSync(file)
    try { appendFileSync(file, 'rehearsed') } catch (error) { if (!file.includes('/media/')) throw error }
  }
createServer(({ url }, response) => {
  for (const file of files) appendFileSync(file, url.slice(1))
  response.end(JSON.stringify(['${release}', ...files.map(file => readFileSync(file, 'utf8'))].join(' ')))
}).listen(Number(port), '127.0.0.1')`
export const releases = Object.fromEntries(
  ['one', 'two', 'three'].map(name => [`${name}/main.mjs`, serverSource(name)])
)
