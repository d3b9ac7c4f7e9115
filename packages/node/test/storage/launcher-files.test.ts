import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { expect, it, onTestFinished } from 'vitest'
import { shouldLaunchNewerInstar } from '../../src/storage/launcher-files.js'
import { thisPlatform } from '../../src/peer/machine.js'

it.each([
  ['a newer delivered release runs, whatever else it has written into config.json', `99.0.0 ${thisPlatform}`, [], true],
  ['the installed release runs once it is as new as the delivered one', `${instarVersion} ${thisPlatform}`, [], false],
  ['the installed release runs after an opt-out', `99.0.0 ${thisPlatform}`, ['selfUpdate='], false],
  ['the installed release runs after a restore on another platform', '99.0.0 linux-other', [], false]
])('%s', async (_, delivered, settings, expected) => {
  const dataDirectory = await mkdtemp(join(tmpdir(), 'instar-'))
  onTestFinished(() => rm(dataDirectory, { recursive: true }))
  await mkdir(join(dataDirectory, 'launcher'))
  await writeFile(join(dataDirectory, 'config.json'), '{ "selfUpdate": true, "novelty": 1 }')
  await writeFile(join(dataDirectory, 'launcher/current'), `${'a'.repeat(64)} 120 ${delivered} 2 0.2.0\n`)
  expect(await shouldLaunchNewerInstar({ dataDirectory, settings })).toBe(expected)
})
