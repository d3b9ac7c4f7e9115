import { expect, it } from 'vitest'
import { type SandboxFileSystemView, toBubblewrapMountOptions } from '../src/sandbox-view.js'
import { createMachine, groupArgumentsByOption } from './fake-machine.js'
import { needs } from '../../../test/fixtures/needs.js'

/** Returns the options for a view, with the path of each descriptor in place of its number. */
function build(parts: Partial<SandboxFileSystemView>): string[] {
  const view = { read: [], write: [], shared: [], temporary: [], hide: [], hostile: [], ...parts }
  const paths: string[] = []
  const words = toBubblewrapMountOptions(
    view,
    createMachine(),
    path => paths.push(path),
    folder => `overlay:${folder}`
  )
  return groupArgumentsByOption(
    words.map((word, i) => (words[i - 1]?.endsWith('-fd') ? `${paths[Number(word) - 1]}` : word))
  )
}

it(
  'creates the parent of each mount, and makes the root and the settings of the kernel read-only',
  needs('Linux'),
  () => {
    expect(build({ temporary: ['/var/tmp'] })).toEqual([
      ...['--dev /dev', '--proc /proc', '--ro-bind /proc/sys /proc/sys'],
      ...['--dir /var', '--perms 1777', '--tmpfs /var/tmp', '--remount-ro /']
    ])
  }
)

it.each<[string, Partial<SandboxFileSystemView>, string[]]>([
  ['a readable path is read-only', { read: ['/a'] }, ['--ro-bind-fd /a /a']],
  ['a readable path stays read-only at another place', { read: [{ from: '/a', to: '/b' }] }, ['--ro-bind-fd /a /b']],
  ['a path in both lists is mounted once, and writable', { read: ['/a'], write: ['/a/'] }, ['--bind-fd /a /a']],
  ['a shared mount keeps its option', { shared: [{ from: '/a', to: '/b', option: '--ro-bind' }] }, ['--ro-bind /a /b']],
  [
    'R23: a live folder needs no covers',
    { read: ['/a'], live: ['/a'], sockets: ['/a/b.sock'] },
    ['--ro-bind overlay:/a /a']
  ],
  [
    'R23: a socket in another folder is covered',
    { read: ['/a'], sockets: ['/a/b.sock'] },
    ['--ro-bind-fd /a /a', '--ro-bind /dev/null /a/b.sock']
  ],
  ['outer folders come first', { read: ['/a/b'], write: ['/a'] }, ['--bind-fd /a /a', '--ro-bind-fd /a/b /a/b']],
  [
    "an operator's link appears at both paths",
    { read: ['/link'] },
    ['--ro-bind-fd /target /link', '--ro-bind-fd /target /target']
  ],
  [
    'a visible link needs only its target',
    { read: ['/a'], write: ['/a/link'] },
    ['--ro-bind-fd /a /a', '--bind-fd /a/target /a/target']
  ],
  [
    "a service's link is not resolved",
    { write: ['/a/link'], hostile: ['/missing', '/a'] },
    ['--bind-fd /a/link /a/link']
  ],
  [
    'a hostile folder also counts at its real path',
    { write: ['/target/link'], hostile: ['/link'] },
    ['--bind-fd /target/link /target/link']
  ],
  [
    'the outermost hostile folder decides',
    { write: ['/a/link'], hostile: ['/a/link', '/a'] },
    ['--bind-fd /a/link /a/link']
  ],
  [
    'a hidden folder is empty and read-only',
    { write: ['/a'], hide: ['/a/keys'] },
    ['--bind-fd /a /a', '--tmpfs /a/keys', '--remount-ro /a/keys']
  ],
  [
    'a hidden file is covered at the place of its mount',
    { read: [{ from: '/a', to: '/b' }], hide: ['/a/id.key'] },
    ['--ro-bind-fd /a /b', '--ro-bind /dev/null /b/id.key']
  ],
  ['a path that no mount shows needs no cover', { read: ['/a'], hide: ['/b', '/a/missing'] }, ['--ro-bind-fd /a /a']],
  [
    'a mount of the hidden path itself wins',
    { write: ['/a'], temporary: ['/b'], hide: ['/a', '/b'] },
    ['--tmpfs /b', '--bind-fd /a /a']
  ],
  [
    'a hidden folder below a temporary one takes no writes',
    { temporary: ['/a', '/b'], hide: ['/a/peer', '/a/id.key'] },
    ['--tmpfs /a', '--tmpfs /b', '--tmpfs /a/peer', '--remount-ro /a/peer']
  ]
])('%s', (_, view, expected) => {
  const common = build({})
  expect(build(view).filter(line => !common.includes(line) && !/^--(dir|perms) /.test(line))).toEqual(expected)
})
