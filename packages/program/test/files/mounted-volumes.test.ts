import { dataPaths } from '@instar/disk'
import { expect, it } from 'vitest'
import {
  listFoldersWritableByJob,
  listMountedVolumes,
  type ProgramVolumeContext
} from '../../src/files/mounted-volumes.js'
import { createJob, createTree, minimalImage } from '../jobs.js'

const media = { name: 'media', path: '/media', copy: undefined }
const data = '/peer/state/data'

it.each<[string, Partial<ProgramVolumeContext>, string | undefined, object]>([
  ['a program changes its data and its volumes', {}, undefined, { data, media: '/media' }],
  ['a program without volumes changes only its data', { volumes: undefined }, undefined, { data }],
  ['a rehearsal changes the copy of a volume', { outsideAccess: 'read' as const }, '/copy', { data, media: '/copy' }],
  ['a rehearsal changes no kept volume', { outsideAccess: 'read' as const }, undefined, { data }],
  [
    'a rehearsal changes no folder below an overlay',
    { outsideAccess: 'read' as const, overlays: new Map([['media', {}]]) },
    '/copy',
    { data }
  ]
])('%s', (_, job, copy, expected) => {
  expect(
    Object.fromEntries(listFoldersWritableByJob({ ...createJob('/peer', {}, [{ ...media, copy }]), ...job }))
  ).toEqual(expected)
})

it("marks read-only mounts and the operator's folders, and leaves published files out", async () => {
  const mounts = { '/a': { volume: 'data' }, '/b': { volume: 'media', readOnly: true }, '/c': { readOnly: true } }
  const job = createJob('/peer', { image: { ...minimalImage, uid: 70, gid: 71, mounts } }, [media])
  expect(await listMountedVolumes(job, dataPaths('/peer'))).toMatchObject([
    { path: '/a', folder: data, isReadOnly: false, isBound: false, image: '/peer/new', user: [70, 71] },
    { path: '/b', folder: '/media', isReadOnly: true, isBound: true }
  ])
})

it('lists those mounts of a volume first whose image has files or an owner there', async () => {
  const root = createTree('images/new/owned', 'images/new/both')
  const mounts = Object.fromEntries(['/bare', '/owned', '/both'].map(path => [path, { volume: 'data' }]))
  const job = createJob(root, { image: { ...minimalImage, mounts, container: { fills: ['/both'] } } })
  expect(await listMountedVolumes(job, dataPaths(root))).toMatchObject([
    { path: '/both', fills: true, user: undefined },
    { path: '/owned', fills: false },
    { path: '/bare', fills: false }
  ])
})
