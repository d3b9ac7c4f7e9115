import { expect, test } from 'vitest'
import { planMount, planUnmount } from '../../src/settings/mounts.js'
import { createProgramReleases } from './programs.js'

const mounts = [
  { name: 'mount.photos', source: '/srv/photos', target: '/photos', process: undefined, isWritable: true },
  { name: 'mount.web.mine', source: '/srv/out', target: '/my out', process: 'web', isWritable: false }
]
const image = {
  mounts: { '/db': { volume: 'db' }, '/my out': { volume: 'out' }, '/in': { volume: 'in', readOnly: true } }
}
const add = (wanted: object) =>
  planMount(createProgramReleases({ image, processes: { db: { files: {} } } }), mounts, {
    source: '/a',
    target: '/b',
    process: undefined,
    isWritable: false,
    ...wanted
  })

test.each([
  ['is read-only for all processes by default', {}, { 'mount.b': '/a:/b' }],
  ['can be writable for one process', { process: 'db', isWritable: true }, { 'mount.db.b': '/a:/b:rw' }],
  ['replaces the one at its target', { target: '/my out/', process: 'web' }, { 'mount.web.mine': '/a:/my out' }],
  ['leaves that of another process', { target: '/my out', process: 'db' }, { 'mount.db.my': '/a:/my out' }],
  ['leaves one with a similar target', { target: '/old/photos' }, { 'mount.photos_2': '/a:/old/photos' }],
  ['gets no process from a dot in its target', { target: '/db.pem' }, { 'mount.db': '/a:/db.pem' }],
  ['can lie inside a volume', { target: '/db/in' }, { 'mount.in': '/a:/db/in' }],
  ['can cover a read-only volume', { target: '/in' }, { 'mount.in': '/a:/in' }],
  ['needs no letter in its target', { target: '/2024' }, { 'mount.path': '/a:/2024' }]
])('a mount %s', (_title, wanted, set) => {
  expect(add(wanted)).toEqual({ set, unset: [] })
})

test.each([
  [{ target: 'b' }, 'b cannot be the target'],
  [{ target: '/b/..' }, '/b/.. cannot be the target'],
  [{ target: '/b:rw' }, '/b:rw has a colon'],
  [{ source: '/a:/c' }, '/a:/c has a colon'],
  [{ target: '/db/' }, 'would hide the volume db from web'],
  [{ target: '/instar/release' }, 'would hide the files of every release'],
  [{ process: 'bd' }, 'no process bd: choose from web, db'],
  [{ target: '/photos', process: 'db' }, '/photos has a mount for all processes already'],
  [{ target: '/my out' }, '/my out has a mount for web already']
])('refuses a mount with %j', (wanted, message) => {
  expect(() => add(wanted)).toThrow(message)
})

test('a removal finds a mount by its target and process, whatever its stored name is', () => {
  expect(planUnmount(mounts, '/my out/', 'web')).toEqual({ unset: ['mount.web.mine'] })
})

test.each([
  ['/fotos', undefined, 'no mount at /fotos for all processes: instar service mount list'],
  ['/my out', undefined, "run instar service mount remove '/my out' --process web."],
  ['/photos', 'web', 'run instar service mount remove /photos.'],
  ['/srv/photos', undefined, 'run instar service mount remove /photos.']
])('refuses to remove %s for the process %s, and names the right command', (target, process, message) => {
  expect(() => planUnmount(mounts, target, process)).toThrow(message)
})
