// These tests type the commands of the guides into a shell, and expect the output that the pages show.

import { cp, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { needs } from '../fixtures/needs.js'
import { createFolder, follow } from './walkthroughs.js'

const clone = join(import.meta.dirname, '../..')
const read = (page: string) => readFile(join(clone, 'docs', page), 'utf8')

test('an operator joins, approves an upgrade, and makes a backup', { timeout: 300_000 }, async () => {
  const status = await follow(await read('start/first-network.md'), await createFolder(), clone)
  expect(status).toMatchObject({ floor: 2, peerCounts: { admitted: 1 } })
})

test('the replicated store changes its protocol, and its gateway follows', async () => {
  expect(await follow(await read('start/store.md'), await createFolder(), clone)).toMatchObject({ floor: 3 })
})

test('the notes service is adopted and upgraded', async () => {
  expect(await follow(await read('authoring/programs.md'), await createFolder(), clone)).toMatchObject({ floor: 2 })
})

test('three Python nodes see the same price in mixed mode and after a rollback', needs('python3'), async () => {
  expect(await follow(await read('start/prices.md'), await createFolder(), clone)).toMatchObject({ floor: 1 })
})

test(
  'two nodes of a libp2p application read each other through an upgrade and a rollback',
  { timeout: 300_000 },
  async () => {
    const page = (await read('start/libp2p.md')).replaceAll('4001', String(await reserveFreePort()))
    expect(await follow(page, await createFolder(), clone)).toMatchObject({ floor: 1 })
  }
)

test.for(['patch', 'twin', 'migration'])('the recipe for a %s upgrades the chat service', async recipe => {
  const folder = await createFolder()
  await cp(join(clone, 'packages/examples/src/chat/service'), folder, { recursive: true })
  await symlink(join(clone, 'node_modules'), join(folder, 'node_modules'))
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  const [start] = /^## Run the example[\s\S]*?^## /m.exec(await read('authoring/patch.md'))!
  const steps = (await read(`authoring/${recipe}.md`))
    .replace(start, '')
    .replaceAll('instar upgrade check', '$& --histories 10')
    .replaceAll('instar release', '$& --probation 1s --stable 1s')
  expect(await follow(start + steps, folder, folder)).toMatchObject({ floor: 2 })
})
