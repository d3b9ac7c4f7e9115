import { expect, it } from 'vitest'
import { extractIsolationFailureMessage, splitLiveMount } from '../src/live-mounts.js'
import { createMachine } from './fake-machine.js'

/** Splits a mount at /to. The folder /mnt has these entries, and two disks below it. */
function split(from: string, names: string[] = []): string[] {
  const types = { '/': 'ext4', '/mnt/disk': 'xfs', '/mnt/stick': 'vfat' }
  const listMounts = () => Object.entries(types).map(([at, type]) => ({ at, type, disk: '', root: '/' }))
  const parts = splitLiveMount(
    { from, to: '/to' },
    new Set(['/to/keys']),
    createMachine({ listMounts, listNames: () => names })
  )
  return parts.map(each => `${each.kind} ${each.from} ${each.to}`)
}

it.each([
  ['a folder', 'overlay', '/srv'],
  ['a whole disk', 'overlay', '/mnt/disk'],
  ['a folder on a disk that cannot have sockets', 'bind', '/mnt/stick/films'],
  ['a file', 'bind', '/srv/a.txt'],
  ['a socket', 'cover', '/srv/a.sock']
])('R23: a rehearsal gets %s as one %s', (_, kind, from) => {
  expect(split(from)).toEqual([`${kind} ${from} /to`])
})

it('R23: a folder with a mount below it is rebuilt without its sockets and its hidden paths', () => {
  expect(split('/mnt', ['disk', 'a.txt', 'a.sock', 'link', 'keys', 'missing'])).toEqual([
    'rebuilt /mnt /to',
    'overlay /mnt/disk /to/disk',
    'bind /mnt/a.txt /to/a.txt',
    'cover /mnt/a.sock /to/a.sock',
    'link target /to/link'
  ])
})

it('names a folder that has too many parts', () => {
  const clause = 'the peer cannot isolate the folder /mnt, which has a mount and more than 500 other entries'
  expect(() =>
    split(
      '/mnt',
      Array.from({ length: 501 }, (_, i) => `${i}`)
    )
  ).toThrow(clause)
  expect([`It failed: ${clause}.`, 'It failed.'].map(extractIsolationFailureMessage)).toEqual([clause, undefined])
})
