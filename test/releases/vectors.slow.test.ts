import { globSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { describe, expect, test } from 'vitest'
import { bundleKinds } from './bundle-kinds.js'
import { refusedReleases, releases, releasesWithBundles, run, supportedReleases, vectors } from './home.js'
import { clone, Installation } from './installation.js'
import { releaseCommits } from './released-builds.js'
import { testBackupFiles } from './stored-backups.js'
import { bundleChecks } from './stored-bundles.js'
import { listStoredKinds, readJsonFile, testDirectories, testMessages, unpackVectorHome } from './stored-vectors.js'

test('every package has the number of this release', () => {
  for (const file of globSync(['package.json', 'packages/*/package.json'], { cwd: clone }))
    expect(readJsonFile(clone, file)).toMatchObject({ version: instarVersion })
})

const newest = releases.at(-1)!

test.each(refusedReleases)('a data directory of Instar %s is refused, and stays unchanged', async release => {
  const home = await unpackVectorHome(join(vectors, release))
  const instar = new Installation(clone, home)
  const refusal = `cannot read: use the Instar that wrote it (${release})`
  await expect(instar.start('one')).rejects.toThrow(refusal)
  await expect(instar.run('two', 'peer', 'reset', '--yes')).rejects.toThrow(refusal)
  await expect(run('diff', ['-r', home, await unpackVectorHome(join(vectors, release))])).resolves.toMatchObject({
    stdout: ''
  })
})

test('each earlier release has a commit', () => {
  expect(Object.keys(releaseCommits)).toEqual(supportedReleases.filter(each => each !== instarVersion))
})

test('each kind of bundle has a test, also one that only the vectors still have', () => {
  const stored = releasesWithBundles.flatMap(release => listStoredKinds(join(vectors, release), 'bundles'))
  expect(new Set([...stored, ...Object.keys(bundleKinds)])).toEqual(new Set(Object.keys(bundleChecks)))
})

// vectors.long.test.ts starts peers from the backups, the bundles and the earlier data directories, and uses the tickets and keys.
describe.each(supportedReleases)('the vectors of %s', release => {
  testMessages(join(vectors, release))
  testBackupFiles(join(vectors, release), release)
  if (release === newest) testDirectories(join(vectors, release))
})

test('a directory of a newer release starts if it is readable, and otherwise asks for an update', async () => {
  const home = await unpackVectorHome(join(vectors, newest))
  const instar = new Installation(clone, home)
  const write = (name: string, value: object) => writeFile(join(home, 'one', name), JSON.stringify(value))
  const mark = readJsonFile(home, 'one/release.json') as object
  const update = /Instar 99\.0\.0 has used .* update Instar\..*OtherRelease|OtherRelease.*update Instar/
  await write('release.json', { format: 99, instar: '99.0.0' })
  await expect(instar.start('one')).rejects.toThrow(update)
  await write('release.json', { ...mark, instar: '99.0.0' })
  await instar.start('one')
  await instar.run('one', 'peer', 'stop')
  await write('config.json', { ...(readJsonFile(home, 'one/config.json') as object), newOption: true })
  await expect(instar.start('one')).rejects.toThrow(update)
})
