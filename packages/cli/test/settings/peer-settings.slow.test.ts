import { mkdir, mkdtemp, readFile, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createFirstPeerIdentity } from '@instar/node/control'
import { expect, onTestFinished, test } from 'vitest'
import { runInstarInProcess } from '../in-process.js'

/** The first command loads the peer's code. */
const options = { timeout: 60_000 }
const secret = { KEY: 'sesame', 'database.db': 'own:postgresql://ann:sesame@host/db' }

/** Creates a stopped peer that knows no release. In commands and values, `DISK` stands for an empty folder. */
async function createPeer() {
  const cwd = await realpath(await mkdtemp(join(tmpdir(), 'instar-settings-')))
  onTestFinished(() => rm(cwd, { recursive: true }))
  const [disk, file] = [join(cwd, 'disk'), join(cwd, 'peer/service-config.json')]
  await mkdir(disk)
  await createFirstPeerIdentity(join(cwd, 'peer'))
  await writeFile(file, JSON.stringify(secret))
  return {
    disk,
    run: (line: string) =>
      runInstarInProcess(
        cwd,
        `--data peer service ${line}`.split(' ').map(word => word.replace('DISK', disk)),
        'no'
      ),
    stored: async (): Promise<unknown> => JSON.parse((await readFile(file, 'utf8')).replaceAll(disk, 'DISK'))
  }
}

test.for([
  ['grant add web /dev/dri', 'grant.web./dev/dri=yes', /web +\/dev\/dri +yes/, 'grant remove web /dev/dri'],
  ['mount add DISK /in', 'mount.in=DISK:/in', /disk +\/in +\(all\) +read-only/, 'mount remove /in'],
  [
    'mount add DISK /out --process web --writable',
    'mount.web.out=DISK:/out:rw',
    /\/out +web +writable/,
    'mount remove /out --process web'
  ],
  ['volume keep media --yes', 'kept.media=yes', /media .* by you/, 'volume unkeep media'],
  ['volume bind media DISK', 'folder.media=DISK', /media .* no +\/.*disk/, 'volume unbind media'],
  ['endpoint bind s3 81', 'endpoint.s3=81', /s3 .* 127.0.0.1:81\n/, 'endpoint unbind s3'],
  ['endpoint bind s3 0.0.0.0:81 --public', 'endpoint.s3=public:0.0.0.0:81', /0.0.0.0:81 +yes/, 'endpoint unbind s3'],
  ['endpoint pin s3 9000', 'port.s3=9000', /s3 .* 9000/, 'endpoint unpin s3']
] as const)(
  '`%s` equals `config --set %s`, is listed, and can be undone',
  options,
  async ([line, value, row, undo]) => {
    const { run, stored } = await createPeer()
    const [[noun], [name, text]] = [line.split(' '), value.split('=')]
    for (const command of [`${line} --in-advance`, `config --set ${value} --yes`]) {
      expect((await run(`${command} --dry-run`)).out).toContain('Dry run')
      expect(await stored()).toEqual(secret)
      await run(command)
      expect(await stored()).toEqual({ ...secret, [name!]: text })
      expect((await run(`${noun} list`)).out).toMatch(row)
      const { out } = await run(`${noun} list --json`)
      expect(JSON.parse(out)).toHaveProperty(`${noun}s.length`, 1)
      expect(out).not.toContain('sesame')
      await run(undo)
      expect(await stored()).toEqual(secret)
      expect((await run(undo)).code).toBe(2)
    }
  }
)

test.for([
  ['mount add disk /in --in-advance', 2, /disk is a relative path: write the absolute path, such as \/.*\/disk\./],
  ['mount add DISK/none /in --in-advance', 2, /The mount at \/in .*none does not exist: create it/],
  ['mount add DISK /in', 2, /only for programs/],
  ['volume bind media DISK/none --in-advance', 2, /the volume media .*there is no folder/],
  ['volume keep media --in-advance', 4, /Nothing was changed/],
  ['grant add web network --data DISK', 2, /holds no peer/]
] as const)('`%s` exits with %i, and changes nothing', options, async ([line, exitCode, message]) => {
  const { run, stored } = await createPeer()
  const { code, err } = await run(line)
  expect(err).toMatch(message)
  expect([code, await stored()]).toEqual([exitCode, secret])
})

test.for(['.', 'keys', '.instar-keys'])(
  'a folder with a keystore at %s is neither mounted nor bound',
  options,
  async keystore => {
    const { disk, run, stored } = await createPeer()
    await mkdir(join(disk, keystore), { recursive: true })
    await symlink(disk, `${disk}-link`)
    await writeFile(join(disk, keystore, 'cloud.key.json'), '')
    for (const source of ['DISK', `DISK/${keystore}/cloud.key.json`])
      expect(await run(`mount add ${source} /in --in-advance --dry-run`)).toMatchObject({ code: 0 })

    await writeFile(join(disk, keystore, 'targets-0123abcd.key.json'), '')
    for (const line of [
      'mount add DISK-link /in --in-advance',
      'volume bind media DISK --in-advance',
      'config --set mount.in=DISK:/in'
    ])
      expect((await run(line)).err, line).toContain('could read the signing key')
    expect(await stored()).toEqual(secret)
  }
)
