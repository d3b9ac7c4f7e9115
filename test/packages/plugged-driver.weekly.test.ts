import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { startPackedPeer } from './packed-peers.js'
import { installPackedProject, saveReadmeExample } from './packed-project.js'

const server = (text: string) =>
  `require('node:http').createServer((_, response) => response.end('${text}')).listen(process.argv[2], '127.0.0.1')`

test('a packed peer with the plugged-in driver upgrades a program', async () => {
  const project = await installPackedProject('@instar/node+program')
  const example = await saveReadmeExample(project, '@instar/node')
  const options = "allowPrograms: true, drivers: [programDriver()], http: { address: '127.0.0.1:0' }, $&"
  await writeFile(
    join(project.folder, 'example.mjs'),
    `import { programDriver } from '@instar/node/program'\n${example.replace('listen:', options)}`
  )
  const author = await AuthorWorkspace.with({ 'v1/app.cjs': server('one'), 'v2/app.cjs': server('two') })
  await author.succeed('network create --no-passphrase --program v1 -- {node} app.cjs {port}')
  const untilPrinted = await startPackedPeer(project, author.path('peer-1'))
  await author.succeed(`release v2 ${quickReleaseOptions} --no-wait`)
  await untilPrinted('has committed version 2')
  const [url = ''] = /http:\/\/127[.\d:]+/.exec(await author.succeed('status')) ?? []
  expect(await (await fetch(url)).text()).toBe('two')
})
