// These tests run the commands and the scheduling function of the README, as they are written.

import { symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { loadSchedule } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { repositoryRoot } from './guides.js'
import { createFolder, findReadmeSection, follow } from './walkthroughs.js'

test(
  'a peer starts, a second one joins, and an upgrade published there reaches the first',
  { timeout: 300_000 },
  async () => {
    const steps = findReadmeSection('Start, join, publish')
    const selectFirstPeer = '```console\n$ export INSTAR_DATA=/tmp/try/ada\n```'
    expect(await follow(steps + selectFirstPeer, await createFolder(), repositoryRoot)).toMatchObject({ floor: 2 })
  }
)

test('the scheduling function upgrades Europe first', async () => {
  const folder = await createFolder()
  const file = join(folder, 'europe-first.ts')
  await symlink(join(repositoryRoot, 'node_modules'), join(folder, 'node_modules'))
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }')
  await writeFile(file, /^```ts\n([^`]*)/m.exec(findReadmeSection('A scheduling function'))![1]!)
  const decide = await loadSchedule(pathToFileURL(file))
  const eu = { labels: { region: 'eu' } }
  const us = { labels: { region: 'us' } }

  expect(await decide({ self: eu, peers: [eu, us] })).toMatchObject({ decision: 'upgrade' })
  expect(await decide({ self: us, peers: [eu] })).toMatchObject({ reason: 'Europe goes first' })
  expect(await decide({ self: us, peers: [{ ...eu, standing: 'committed' }] })).toMatchObject({ decision: 'upgrade' })
})
