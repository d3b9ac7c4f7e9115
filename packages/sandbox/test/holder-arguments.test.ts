import { expect, it } from 'vitest'
import {
  buildNamespaceHolderCommand,
  toNsenterOptions,
  type NamespacesInit,
  type OverlayLayers
} from '../src/holder-arguments.js'
import { groupArgumentsByOption } from './fake-machine.js'

const init: NamespacesInit = { bubblewrap: ['bwrap'], folder: '/ns', roots: new Map(), isVolatile: false }
const overlay = 'userxattr,index=off,upperdir=own/data,workdir=own/work'

it.each([
  ['an ordinary user creates a user namespace', false, undefined, 'bwrap --unshare-user --uid 0 --gid 0', true],
  ['root needs no user namespace', true, undefined, 'bwrap', false],
  ["a user's containers share their user namespace", false, ['enter'], 'enter bwrap', true],
  ["root's containers share their user namespace", true, ['enter'], 'enter bwrap', true]
])('%s', (_, isRoot, users, start, entersUsers) => {
  expect(buildNamespaceHolderCommand({ ...init, users }, ['hold'], isRoot).argv.join(' ')).toBe(
    `${start} --unshare-net --cap-add ALL --dev-bind / / --tmpfs /ns -- hold /ns/roots ${overlay}`
  )
  expect(toNsenterOptions({ ...init, users }, 7, 8, isRoot).join(' ')).toBe(
    `--target=7 ${entersUsers ? '--user --preserve-credentials ' : ''}--net=/proc/8/ns/net --mount --`
  )
})

it("a command in the machine's network enters only the mounts", () => {
  expect(toNsenterOptions(init, 7, undefined, true)).toEqual(['--target=7', '--mount', '--'])
})

it.each<[string, Partial<OverlayLayers>, string[], string[]]>([
  ['an image is read-only', {}, ['--ro-bind /lower /ns/roots/a/image'], []],
  [
    'the layer of other owners is read-only',
    { owned: '/layer' },
    ['--ro-bind /layer /ns/roots/a/owned', '--ro-bind /lower /ns/roots/a/image'],
    []
  ],
  [
    'data below an overlay is read-only, and opened without links',
    { isOfData: true },
    ['--ro-bind-fd 4 /ns/roots/a/image'],
    ['/lower']
  ]
])('%s', (_, layers, lower, opened) => {
  const roots = new Map([['a', { image: '/lower', directory: '/changes', ...layers }]])
  const { argv, mounted } = buildNamespaceHolderCommand({ ...init, roots }, ['hold'], true)
  const upper = ['--bind /changes /ns/roots/a/own', '--dir /ns/roots/a/root']
  expect(groupArgumentsByOption(argv).slice(4)).toEqual([
    '--tmpfs /ns',
    ...lower,
    ...upper,
    `-- hold /ns/roots ${overlay} a`
  ])
  expect(mounted).toEqual(opened)
})

it('a volatile overlay skips its syncs', () => {
  expect(buildNamespaceHolderCommand({ ...init, isVolatile: true }, ['hold'], true).argv.at(-1)).toBe(
    `${overlay},volatile`
  )
})
