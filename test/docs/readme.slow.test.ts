// This test runs the commands of the README, as they are written.

import { expect, test } from 'vitest'
import { repositoryRoot } from './guides.js'
import { createFolder, findReadmeSection, follow } from './walkthroughs.js'

test('a peer starts, a second one joins, and an upgrade published there reaches the first', async () => {
  const steps = findReadmeSection('Start, join, publish')
  const selectFirstPeer = '```console\n$ export INSTAR_DATA=/tmp/try/ada\n```'
  expect(await follow(steps + selectFirstPeer, await createFolder(), repositoryRoot)).toMatchObject({ floor: 2 })
})
