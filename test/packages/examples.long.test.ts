// Each main package works alone: these tests run the example of its README from the packed file.

import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { startPackedPeer } from './packed-peers.js'
import { installPackedProject, runReadmeExample, saveReadmeExample } from './packed-project.js'

test('the packed signer signs a release and verifies it, without a peer, libp2p or a native module', async () => {
  const project = await installPackedProject('@instar/signer')
  expect(project.packages.filter(name => /instar|libp2p|level|sodium/.test(name))).toEqual([
    '@instar/disk',
    '@instar/formats',
    '@instar/signer'
  ])
  const { printed, promised } = await runReadmeExample(project, '@instar/signer', ['--no-addons'])
  expect(printed).toEqual(promised)
})

test('the packed runtime serves two versions during an upgrade, without the lifecycle of a peer', async () => {
  const project = await installPackedProject('@instar/simulator-runtime', 'zod')
  expect(project.packages).not.toContain('@instar/core')
  const { printed, promised } = await runReadmeExample(project, '@instar/simulator-runtime')
  expect(printed).toEqual(promised)
})

test('the packed service for topics works without a peer, and installs no libp2p', async () => {
  const project = await installPackedProject('@instar/topics', 'zod')
  expect(project.packages).toEqual(['@instar/topics', '@standard-schema/spec', 'zod'])
  const { printed, promised } = await runReadmeExample(project, '@instar/topics')
  expect(printed).toEqual(promised)
})

test('two packed peers upgrade a class, without the code for programs and images', async () => {
  const project = await installPackedProject('@instar/node')
  expect(project.packages.filter(name => /instar.(program|images|cli)|sodium-native|xattr/.test(name))).toEqual([])
  await saveReadmeExample(project, '@instar/node')
  const author = await AuthorWorkspace.with({})
  await author.succeed(`network create --no-passphrase --class ${fixtureModule('till/v1')}`)
  const first = await startPackedPeer(project, author.path('peer-1'))
  const [invitation = ''] = /instar1\S+/.exec(await author.succeed('invite')) ?? []
  const second = await startPackedPeer(project, author.path('peer-2'), invitation)
  await second('runs version 1')

  await author.succeed(`release ${fixtureModule('till/v2')} ${quickReleaseOptions} --schedule eager --no-wait`)
  await Promise.all([first, second].map(untilPrinted => untilPrinted('has committed version 2')))
  for (const version of [1, 2]) await author.succeed(`call booked --at-version ${version} --data peer-2`)
})
