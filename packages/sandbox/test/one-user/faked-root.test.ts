import { expect, it } from 'vitest'
import {
  buildSingleUserSeccompFilter,
  diagnoseSingleUserFailure,
  toSingleUserImageOptions
} from '../../src/one-user/faked-root.js'
import { groupArgumentsByOption, rootUserImage } from '../fake-machine.js'
import { needs } from '../../../../test/fixtures/needs.js'

it('mounts the root and then the outer folders, and keeps a read-only mount read-only', needs('Linux'), () => {
  const mounts = [
    { from: '/conf', to: '/db/conf', isReadOnly: true },
    { from: '/data', to: '/db' }
  ]
  expect(
    groupArgumentsByOption(toSingleUserImageOptions({ ...rootUserImage, uid: 70, gid: 71, mounts }, '/missing', '/app'))
  ).toEqual([
    ...['--unshare-user', '--uid 70', '--gid 71', '--cap-drop ALL'],
    ...['--bind /instar/root /', '--dev-bind /dev /dev', '--bind /proc /proc', '--bind /sys /sys'],
    ...['--bind /data /db', '--ro-bind /conf /db/conf', '--dir /app', '--chdir /app']
  ])
})

it('gives root only the capabilities for files and users', () => {
  const added = toSingleUserImageOptions(rootUserImage, '/missing', '/')
    .join(' ')
    .match(/(?<=--cap-add CAP_)\w+/g)
  expect(added).toEqual(['CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'SETPCAP'])
})

/** Runs the filter as the kernel does, and returns its verdict. */
function runFilter(arch: number, call: number): number {
  const filter = buildSingleUserSeccompFilter()
  for (let at = 0, loaded; ; at += 8) {
    const [code, value] = [filter.readUInt16LE(at), filter.readUInt32LE(at + 4)]
    if (code === 0x06) return value
    if (code === 0x20) loaded = [call, arch][value / 4]
    if (code === 0x15) at += 8 * filter.readUInt8(at + (loaded === value ? 2 : 3))
  }
}

it("fakes fchown and setuid, but neither read nor another processor's calls", () => {
  const [arch, ...calls] =
    process.arch === 'arm64' ? ([0xc00000b7, 55, 146, 63] as const) : ([0xc000003e, 93, 105, 0] as const)
  const [faked, allowed] = [0x50000, 0x7fff0000]
  expect(calls.map(call => runFilter(arch, call))).toEqual([faked, faked, allowed])
  expect(calls.map(call => runFilter(0x40000003, call))).toEqual([allowed, allowed, allowed])
})

it.each([
  'su: failure',
  'Do not run as root',
  'use a nonroot account',
  '"root" execution is refused',
  'setgid failed',
  'cannot drop privileges'
])('advises a new release after the output: %s', output => {
  expect(diagnoseSingleUserFailure(output, rootUserImage)).toMatch(/one user, here root, .* release it again/)
  expect(diagnoseSingleUserFailure(output, { ...rootUserImage, uid: 70 })).toContain('here 70,')
})

it('gives no advice if the output is not about users', () => {
  expect(diagnoseSingleUserFailure('the document root is missing', rootUserImage)).toBeUndefined()
})
