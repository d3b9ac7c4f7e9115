// The variants need no processes: see test/storm/reports.long.test.ts.

import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fetchJson } from '../fixtures/releases.js'
import { eagerReleaseOptions, options, restartOptions, startPeers, stepScript, writeRelease } from './steps.js'

test('a release arrives although the files of the running release exist nowhere', options, async () => {
  const { author, peers, read } = await startPeers(['stable'])
  const [peer] = peers
  const bundles = join(peer.dataDirectory, 'bundles')
  await fetchJson(peer, '/a', {})

  for (const each of await readdir(bundles, { recursive: true }))
    if (each.endsWith('/files/name')) await rm(join(bundles, each))
  await writeRelease(author, 'two', { '1-a': stepScript })
  const refusal = await author.fail(1, `release two --migrations migrations ${eagerReleaseOptions}`)
  expect(refusal).toContain('instar peer approve 2')
  await author.succeed('peer approve 2')
  await peer.until('commits version 2', ({ versions }) => versions.at(-1)?.phase === 'committed')
  expect(await read()).toEqual(['two: a 1-a/two'])

  await peer.stop()
  await rm(bundles, { recursive: true })
  await peer.start({ words: restartOptions })
  await writeRelease(author, 'three', { '1-a': stepScript, '2-b': stepScript })
  await author.succeed(`release three ${eagerReleaseOptions}`)
  expect(await read()).toEqual(['three: a 1-a/two 2-b/three'])
})
