// Runs the service on libp2p 2, which Waku and others still use. The test installs it from the registry, so that no clone needs it.

import { execFile } from 'node:child_process'
import { mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, test } from 'vitest'
import { testTopicsOnGossipsub, type Libp2pModules } from './gossip-suite.js'

const run = promisify(execFile)
const clone = join(import.meta.dirname, '../../..')
const packages = {
  libp2p: ['2.9.0', 'createLibp2p'],
  '@chainsafe/libp2p-gossipsub': ['14.1.2', 'gossipsub'],
  '@chainsafe/libp2p-noise': ['16.1.4', 'noise'],
  '@chainsafe/libp2p-yamux': ['7.0.4', 'yamux'],
  '@libp2p/identify': ['3.0.39', 'identify'],
  '@libp2p/tcp': ['10.1.19', 'tcp']
}
let folder: string
let modules: Libp2pModules

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-libp2p-2-'))
  const entries = Object.entries(packages)
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  const wanted = entries.map(([name, [version]]) => `${name}@${version}`)
  await run('npm', ['install', '--ignore-scripts', '--no-audit', '--prefix', folder, ...wanted])
  await writeFile(
    join(folder, 'modules.js'),
    entries.map(([name, [, own]]) => `export { ${own} } from '${name}'`).join('\n')
  )
  modules = (await import(join(folder, 'modules.js'))) as Libp2pModules
}, 300_000)
afterAll(() => rm(folder, { recursive: true, force: true }))

testTopicsOnGossipsub(() => modules)

test('the types of the service fit those of gossipsub 14', async () => {
  await symlink(join(clone, 'packages/topics'), join(folder, 'topics'))
  const code = `
    import { gossipsub } from '@chainsafe/libp2p-gossipsub'
    import { identify } from '@libp2p/identify'
    import { createLibp2p } from 'libp2p'
    import { topics } from './topics/dist/index.js'
    const services = { identify: identify(), pubsub: gossipsub(), topics: topics({ verify: () => true }) }
    export const version: number | undefined = (await createLibp2p({ services })).services.topics.version`
  await writeFile(join(folder, 'app.ts'), code)
  const options = ['--noEmit', '--strict', '--skipLibCheck', '--module', 'nodenext', '--target', 'es2024']
  await run(process.execPath, [join(clone, 'node_modules/typescript/bin/tsc'), ...options, 'app.ts'], { cwd: folder })
})
