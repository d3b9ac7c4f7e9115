import { readdir, readlink, rm } from 'node:fs/promises'
import { createTemporaryFolder } from '@instar/disk'
import { Level } from 'level'
import { expect, it } from 'vitest'
import { maskInheritedFileDescriptors } from '../../src/confinement/file-descriptors.js'
import { needs } from '../../../../test/fixtures/needs.js'

it('hides files that LevelDB has opened after an earlier call', needs('Linux'), async () => {
  maskInheritedFileDescriptors(0)
  const folder = createTemporaryFolder('instar-descriptors-')
  const database = new Level(folder)
  await database.open()
  const open = await readdir('/proc/self/fd')
  const paths = await Promise.all(open.map(each => readlink(`/proc/self/fd/${each}`).catch(() => '')))
  const files = open.map(Number).filter((_, i) => paths[i]!.startsWith(folder))
  expect(files.length).toBeGreaterThan(0)
  const hidden = maskInheritedFileDescriptors(0)
  for (const file of files) expect(hidden[file]).toBeTypeOf('number')
  await database.close()
  await rm(folder, { recursive: true })
})
