// One network for each kind of bundle. Its only peer has data of the first version, and the newest version waits for approval. That
// version's trial lasts an hour, so that a test can also roll it back. `scripts/write-vectors.mjs` imports this file without compiling it.

import { cp, mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { build } from 'esbuild'
import { counterCheck, writeCounterImage } from './counter-image.ts'
import type { Installation } from './installation.js'
import { lettersWithPrice, redirectingTally } from './new-features.ts'
import { createNotes, notesExample, notesFolderWithSteps } from './notes.ts'
import { peer, request, startWithHttp } from './vector-peer.ts'

const from = (module: string, name = 'default') => `export { ${name} as default } from './${module}'`
const [plainLetters, collectedLetters] = [from('letters.js'), from('letters-collections.js', 'adopted')]

/** A converter with a second parameter may look up other entries, so the peer rebuilds the whole collection. */
const rebuildingUpgrade = `import { change, defineUpgrade } from '@instar/simulator-runtime'
import { adopted, MessageLetter, messageLetters } from './letters-collections.js'
import { TextLetter } from './letters.js'
const up = ({ number, text }, _convert) => ({ number, message: text })
const down = ({ number, message }) => ({ number, text: message })
const changes = [change(TextLetter, MessageLetter, { up, down })]
export default defineUpgrade({ from: adopted, to: messageLetters, changes, unchanged: ['counts'] })`

const approvalSchedule = `import { defineSchedule, go, wait } from '@instar/scheduler'
export default defineSchedule(({ approved, self }) => (approved ? go() : wait('the function has seen ' + self.class)))`

const newsTopics = `import { topic } from '@instar/topics'
import * as z from './zod-stand-in.js'
const codec = {
  encode: value => new TextEncoder().encode(JSON.stringify(value)),
  decode: bytes => JSON.parse(new TextDecoder().decode(bytes))
}
export const messages = [z.object({ text: z.string() }), z.object({ body: z.string() })]
export const news = messages.map(message => topic('/news', message, codec))`

const defineNews = (
  exported: string
) => `import { change, defineContract, defineProgram, defineUpgrade } from '@instar/simulator-runtime'
import { messages, news } from './news.js'
const [v1, v2] = news.map(each => defineContract('News', { news: each }))
const program = { files: 'app', run: ['{node}', 'app.mjs', '{port}'], ready: '/healthz' }
export default ${exported}`

/** `/seal` returns the bytes of a message in base64, and `/open` returns the message in such bytes. */
const newsApplication = (version: number) => `import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { topics } from '@instar/topics'
import { news } from './news.js'
const service = topics({ verify: () => true })({})
const routes = {
  '/healthz': async () => 'ok',
  '/seal': async request => Buffer.from(await service.seal(news[${version - 1}], await json(request))).toString('base64'),
  '/open': async request => (await service.open(news[${version - 1}], Buffer.from(await json(request), 'base64'))).value
}
createServer(async (request, response) => {
  response.end(JSON.stringify(await routes[request.url]?.(request).catch(String)))
}).listen(Number(process.argv[2]), '127.0.0.1')`

export const bundleKinds: Readonly<Record<string, (by: Installation) => Promise<void>>> = {
  patch: by => upgradeLetters(by, plainLetters, plainLetters),
  extension: by => upgradeLetters(by, plainLetters, lettersWithPrice),
  'derived-in-place': by => upgradeLetters(by, collectedLetters, from('letters-collections.js')),
  'derived-rebuilt': by => upgradeLetters(by, collectedLetters, rebuildingUpgrade),
  'derived-stored': by => upgradeLetters(by, plainLetters, from('letters-stored.js')),
  'whole-transform': by => upgradeLetters(by, plainLetters, from('letters-by-hand.js', 'whole')),
  'entry-transform': by => upgradeLetters(by, plainLetters, from('letters-by-hand.js', 'byEntries')),

  async 'corrected-simulation'(by) {
    await createLetters(by, plainLetters)
    await by.release(peer, 2, from('letters-by-hand.js', 'forgetful'), 'eager', '--no-check')
    await by.committed(peer, 2)
    await publish(by, await by.writeModule(3, from('letters-by-hand.js', 'whole')), '--no-check')
  },

  async twin(by) {
    await by.create(peer, from('courier.js'))
    await by.call(peer, 'receive', '"friend"', '1')
    await publish(by, await by.writeModule(2, from('courier-twin.js')), '--no-check')
  },

  async page(by) {
    await by.create(peer)
    const main = await by.writeModule(2, redirectingTally.replace('headers: true', "$&, assets: 'page'"))
    await mkdir(join(main, '../page'))
    await writeFile(join(main, '../page/index.html'), '<!doctype html><script type="module" src="app.ts"></script>')
    await writeFile(join(main, '../page/app.ts'), "const title: string = 'Tally'\ndocument.title = title")
    await publish(by, main, '--no-check')
  },

  async schedule(by) {
    await createLetters(by, plainLetters)
    const main = await by.writeModule(2, plainLetters)
    await writeFile(join(main, '../schedule.ts'), approvalSchedule)
    await publish(by, main, '--no-check', '--schedule', join(main, '../schedule.ts'))
  },

  async 'program-folder'(by) {
    await createNotes(by, peer, '--volume', 'media:folder')
    await request(await startWithHttp(by), '/notes', { body: { text: 'milk' } })
    await publish(by, await notesFolderWithSteps(by, 2, '1-first'), '--migrations', 'steps')
  },

  async 'program-module'(by) {
    const project = dirname(await by.writeModule(1))
    await cp(notesExample, project, { recursive: true })
    await request(await createAndStart(by, '--class', join(project, 'v1.ts')), '/notes', { body: { text: 'milk' } })
    await publish(by, join(project, 'v2.ts'))
  },

  async topics(by) {
    await createAndStart(by, '--class', await writeNews(by, 1, 'defineProgram(v1, program)'))
    const changes = "[change(...messages, { renamed: { text: 'body' } })]"
    await publish(
      by,
      await writeNews(by, 2, `defineUpgrade({ from: v1, to: defineProgram(v2, program), changes: ${changes} })`)
    )
  },

  async image(by) {
    await request(await createAndStart(by, '--program', await writeCounterImage(by, 1), ...counterCheck), '/', {
      body: {}
    })
    await publish(by, await writeCounterImage(by, 2))
  },

  async compose(by) {
    await request(await createAndStart(by, '--program', await writeStack(by, 1)), '/', { body: {} })
    await publish(by, await writeStack(by, 2))
  }
}

/** Releases a version, which then waits for approval. */
export async function publish(by: Installation, ...words: string[]): Promise<void> {
  await by.sign(peer, 'release', '--schedule', 'manual', '--probation', '0s', '--stable', '1h', '--no-wait', ...words)
  await by.until(peer, 'waits with the newest version', ({ versions }) =>
    versions.some(each => each.phase === 'waiting')
  )
}

/** Creates a network, starts its peer, and returns the HTTP port. */
export async function createAndStart(by: Installation, ...words: string[]): Promise<number> {
  await by.run(peer, 'network', 'create', ...words, '--keys', 'keys', '--no-passphrase')
  return startWithHttp(by)
}

async function createLetters(by: Installation, main: string): Promise<void> {
  await by.create(peer, main)
  await by.call(peer, 'receive', '"friend"', JSON.stringify({ number: 1, text: 'letter 1' }))
}

async function upgradeLetters(by: Installation, first: string, second: string): Promise<void> {
  await createLetters(by, first)
  await publish(by, await by.writeModule(2, second), '--no-check')
}

/** Writes a module with a topic, and builds its application with the installation's own `@instar/topics`. */
async function writeNews(by: Installation, version: number, exported: string): Promise<string> {
  const main = await by.writeModule(version, defineNews(exported))
  const resolveDir = dirname(main)
  await writeFile(join(resolveDir, 'news.js'), newsTopics)
  await build({
    stdin: { contents: newsApplication(version), resolveDir },
    outfile: join(resolveDir, 'app/app.mjs'),
    bundle: true,
    format: 'esm',
    platform: 'node',
    // The compiler's comments would contain local paths.
    minifyWhitespace: true
  })
  return main
}

/** Writes a compose file with two services. Only the image of `web` changes. */
async function writeStack(by: Installation, version: number): Promise<string> {
  const services = {
    store: { image: `./${await writeCounterImage(by, 1)}`, volumes: ['store:/data'] },
    web: {
      image: `./${await writeCounterImage(by, version)}`,
      volumes: ['web:/data'],
      ports: ['8080:8080'],
      depends_on: ['store']
    }
  }
  await writeFile(
    join(by.home, 'compose.yaml'),
    JSON.stringify({ name: 'counters', services, volumes: { store: {}, web: {} } })
  )
  return 'compose.yaml'
}
