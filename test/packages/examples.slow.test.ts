// Each main package works alone: these tests run the example of its README from the packed file.

import { expect, test } from 'vitest'
import { installPackedProject, runReadmeExample } from './packed-project.js'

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
