// What `--install` does without changing the machine. test/systemd/ installs peers.

import { spawnSync } from 'node:child_process'
import { mkdir, mkdtemp, readdir, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeTicket } from '@instar/formats'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { copyLogLineToJournald } from '../src/install/report-to-systemd.js'
import { extractPeerFromSystemdUnit } from '../src/options/installed-peer.js'
import { runCliCaptured } from '../src/run.js'

const network = 'a'.repeat(64)
const ticket = encodeTicket({ network, addresses: [] })
let cwd: string
beforeEach(async () => {
  cwd = await realpath(await mkdtemp(join(tmpdir(), 'instar-install-')))
})
afterEach(() => rm(cwd, { recursive: true, force: true }))

const instar = (...words: string[]) => runCliCaptured(words, { cwd, readLine: async () => ticket })

async function planOf(...words: string[]): Promise<{ steps: string[]; unit: string }> {
  const { out } = await instar(...words, '--install', '--dry-run', '--json')
  const { steps, unit } = JSON.parse(out) as { steps: string[]; unit?: string[] }
  return { steps, unit: unit?.join('\n') ?? out }
}

test('a dry run names its steps and the unit, shows no value, and writes nothing', async () => {
  await writeFile(join(cwd, 'values.env'), 'PASSWORD=open-sesame\n')
  const { steps, unit } = await planOf('join', '--data', 'peer', '--file', 'values.env', '--adopt', '/srv/shop')
  expect(steps).toEqual(
    expect.arrayContaining([`give ${cwd}/peer and /srv/shop to the user instar`, 'store the values PASSWORD'])
  )
  expect(unit).toContain(`\nReadWritePaths=${cwd}/peer /srv/shop\n`)
  for (const secret of ['open-sesame', ticket]) expect(steps.join() + unit).not.toContain(secret)
  expect(await readdir(cwd)).toEqual(['values.env'])
})

test('the unit opens adopted and granted folders, and its command line can be read back', async () => {
  const data = join(cwd, '100% "$mine')
  await mkdir(join(data, 'state'), { recursive: true })
  await writeFile(join(data, 'config.json'), JSON.stringify({ network, sandbox: { read: ['/home/ann/fonts'] } }))
  await writeFile(join(data, 'state.binding'), JSON.stringify({ folder: '/usr' }))
  // A class could have made this link.
  await symlink('/etc', join(data, 'state/data'))
  const { unit } = await planOf('peer', 'start', '--data', data, '--online-keys=my keys', '--set=sandbox.write=/srv/a')
  expect(unit).toContain(`--data "${cwd}/100%% \\"$$mine"\n`)
  expect(unit).toContain(`ProtectHome=read-only\nReadWritePaths="${cwd}/100%% \\"$mine" /usr\nReadWritePaths=-/srv/a\n`)
  expect(extractPeerFromSystemdUnit(unit)).toEqual({ data, words: ['--online-keys', `${cwd}/my keys`], isOurs: true })
  expect(extractPeerFromSystemdUnit('ExecStart=/bin/node /instar.js peer start --data /a')).toMatchObject({
    data: '/a',
    isOurs: false
  })
  expect(extractPeerFromSystemdUnit('ExecStart=/bin/instar peer start')).toBeUndefined()
})

test.each([
  ['join --install --dry-run --data .', 'has other files than those of a peer'],
  ['join --install --dry-run --data peer --file other', 'line 1 is malformed'],
  ['join --install --dry-run --data peer --file -', 'The invitation and --file - cannot both come from standard input'],
  ['join --install --dry-run --data peer --listen nonsense', 'nonsense'],
  ['join --install --dry-run --data peer --adopt /usr', 'would give all of /usr'],
  ['join --data peer --file other', '--file has no effect without --install'],
  ['peer start --install --dry-run --data peer', 'There is no peer'],
  ['network create --class a.ts --install --dry-run --data peer --keys peer/keys', 'would own the keys']
])('%s is refused', async (line, words) => {
  await writeFile(join(cwd, 'other'), 'some text')
  expect(await instar(...line.split(' '))).toMatchObject({ code: 2, err: expect.stringContaining(words) as string })
  expect(await readdir(cwd)).toEqual(['other'])
})

test('a link does not hide that new keys would lie inside the data directory', async () => {
  await mkdir(join(cwd, 'peer'))
  await symlink('peer', join(cwd, 'link'))
  const { err } = await instar(
    ...'network create --class a.ts --install --dry-run --data link --keys link/keys'.split(' ')
  )
  expect(err).toContain('would own the keys')
})

test(
  'systemd-analyze finds no fault in the unit, and rates it 4.5 or better',
  needs('Linux', 'systemd-analyze'),
  async () => {
    const file = join(cwd, 'instar.service')
    await writeFile(file, (await planOf('join', '--data', '/var/lib/instar-of-a-test')).unit)
    const analyze = (...words: string[]) => spawnSync('systemd-analyze', [...words, file], { encoding: 'utf8' })
    expect(analyze('verify', '--man=no').stderr).not.toContain('instar.service')
    const [, exposure] = /exposure level.*: ([\d.]+)/.exec(analyze('security', '--offline=true').stdout) ?? []
    expect(Number(exposure)).toBeLessThanOrEqual(4.5)
  }
)

test('the unit delegates its cgroup, and lets crun enter a running container', async () => {
  const { unit } = await planOf('join', '--data', '/var/lib/instar-of-a-test')
  expect(unit).toContain('Delegate=yes')
  expect(unit).not.toContain('RestrictNamespaces')
})

test('the journal gets the output of the service and the warnings of the log', () => {
  const lines: unknown[] = []
  const io = { out: (text: unknown) => lines.push(['out', text]), err: (text: unknown) => lines.push(['err', text]) }
  for (const line of [
    { level: 30, msg: 'journal' },
    { level: 30, msg: '<0>hello', stream: 'stderr', source: 'migration', version: 2 },
    { level: 40, msg: 'a bundle is damaged', err: { message: 'EIO' } }
  ])
    copyLogLineToJournald(JSON.stringify(line), io)
  expect(lines).toEqual([
    ['out', 'migration v2: <0>hello'],
    ['err', 'a bundle is damaged: EIO']
  ])
})
