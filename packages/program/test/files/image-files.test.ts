import { readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { imageTreePath } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { populateVolumeFromImage } from '../../src/files/image-files.js'
import { createTree } from '../jobs.js'
import { crashAt } from './folders.js'

/** Creates an empty volume, and an image with the files `a` and `b` at its path. */
function create() {
  const root = createTree('volume/data', 'root/uploads', join('files', dirname(imageTreePath)))
  const files = ['uploads/a', 'uploads/b'].map(path => ({ kind: 'file', path }))
  for (const { path } of files) writeFileSync(join(root, 'root', path), path)
  writeFileSync(join(root, 'files', imageTreePath), JSON.stringify(files))
  const paths = { folder: join(root, 'volume/data'), directory: join(root, 'volume'), image: join(root, 'root') }
  return { ...paths, path: '/uploads', user: undefined, isReadOnly: false, isBound: false, fills: true }
}

describe('the filling of a volume', needs('root'), () => {
  it('deletes no upload, whatever its name (R26)', async () => {
    const volume = create()
    await populateVolumeFromImage(volume)
    const uploads = ['.instar-filling', `.instar-filling-${'0'.repeat(16)}`, 'photo']
    for (const name of uploads) writeFileSync(join(volume.folder, name), '')
    await populateVolumeFromImage(volume)
    expect(readdirSync(volume.folder)).toEqual([...uploads, 'a', 'b'].sort())
  })

  it('continues after a crash at any step', async () => {
    for (let step = 1, hasCrashed = true; hasCrashed; step++) {
      const volume = create()
      hasCrashed = await crashAt(step, () => populateVolumeFromImage(volume))
      await populateVolumeFromImage(volume)
      expect(readdirSync(volume.folder), `step ${step}`).toEqual(['a', 'b'])
    }
  })
})
