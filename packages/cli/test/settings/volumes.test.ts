import { expect, test } from 'vitest'
import {
  listVolumes,
  planMarkingVolumeAsKept,
  planUnmarkingVolumeAsKept,
  planVolumeBinding,
  planVolumeUnbinding
} from '../../src/settings/volumes.js'
import { createProgramReleases } from './programs.js'

const folder = { kind: 'folder' }
const releases = createProgramReleases(
  { volumes: { media: folder, films: folder } },
  { volumes: { media: folder, films: { ...folder, kept: true }, db: { kind: 'postgresql' } } }
)
const values = { 'kept.media': 'yes', 'folder.films': '/srv/films', 'kept.gone': 'yes', 'port.s3': '9000' }

test('the list says which volumes exist, who keeps them, and where they lie', () => {
  expect(listVolumes(releases, values, '/peer')).toMatchObject([
    { name: 'media', declaredBy: [1, 2], isKeptByOperator: true, keptByVersions: [], folder: '/peer/media/data' },
    { name: 'films', declaredBy: [1, 2], isKeptByOperator: false, keptByVersions: [2], folder: '/srv/films' },
    { name: 'db', declaredBy: [2], kind: 'postgresql', keptByVersions: [], folder: undefined },
    { name: 'gone', declaredBy: [], isKeptByOperator: true }
  ])
})

test('the mark of a volume that no release has can be removed', () => {
  expect(planUnmarkingVolumeAsKept(releases, values, 'gone')).toEqual({ unset: ['kept.gone'] })
})

test.each([
  [
    'keep a mistyped volume',
    () => planMarkingVolumeAsKept(releases, 'medai'),
    'no volume medai: choose from media, films, or'
  ],
  ['keep a database', () => planMarkingVolumeAsKept(releases, 'db'), 'db is a database'],
  ['keep the data folder', () => planMarkingVolumeAsKept('unchecked', 'data'), 'cannot be kept'],
  [
    'store an unreadable name',
    () => planMarkingVolumeAsKept('unchecked', 'my-media'),
    'No release can declare my-media'
  ],
  ['bind a mistyped volume', () => planVolumeBinding(releases, 'flims', '/a'), 'no volume flims'],
  ['bind the data folder', () => planVolumeBinding(releases, 'data', '/a'), '--adopt'],
  [
    "remove the authors' mark",
    () => planUnmarkingVolumeAsKept(releases, values, 'films'),
    'Version 2 itself declares films as kept'
  ],
  ['remove a missing mark', () => planUnmarkingVolumeAsKept(releases, {}, 'media'), 'keeps no volume media'],
  ['remove a missing binding', () => planVolumeUnbinding(values, 'media'), 'has bound no volume media']
])('refuses to %s', (_title, plan, message) => {
  expect(plan).toThrow(message)
})
