import { existsSync } from 'node:fs'
import type { Program } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { writeImage } from '../fixtures/images.js'
import { createImageBuildContext } from '../../packages/images/test/workplace.js'
import { resolveProgramSettings } from '../../packages/cli/src/authoring/program-folder.js'
import { buildProgramFromImages, withImageWorkspace } from '../../packages/cli/src/authoring/program-images.js'
import type { Io } from '../../packages/cli/src/io.js'
import type { ProgramCliSettings } from '../../packages/cli/src/options/program.js'

async function release(config: object, given: ProgramCliSettings = {}, earlier?: Program) {
  const workplace = createImageBuildContext()
  const path = workplace.newPath()
  const layer = { 'etc/passwd': 'app:x:7:8::/home/app:/bin/sh', 'etc/group': 'staff:x:50:' }
  const digest = await writeImage(path, { layers: [layer], config, architecture: 'amd64' })
  const { program, hints } = await buildProgramFromImages(
    { kind: 'image', path },
    { given, earlier, workplace, privateFolders: [] }
  )
  return { program, digest, notes: hints.join('\n') }
}

const first = {
  Entrypoint: ['start'],
  Cmd: ['serve'],
  Env: ['PATH=/bin', 'OLD=a=b', 'TOKEN=default'],
  WorkingDir: '/app',
  User: 'app:staff',
  ExposedPorts: { '22/tcp': {}, '3000/tcp': {} },
  Volumes: { '/var/lib/app': {} },
  Healthcheck: { Test: ['CMD-SHELL', 'ping || exit 1'], StartPeriod: 60e9 },
  StopSignal: '2'
}
const second = { Entrypoint: ['init'], Cmd: ['run'], ExposedPorts: { '8080/tcp': {} }, Volumes: { '/cache': {} } }

describe('the release of an image', () => {
  it("has the image's settings as its defaults", async () => {
    const { program, digest, notes } = await release(first)
    expect(program).toEqual({
      files: { 'linux-x64': expect.any(String) as string },
      run: ['start', 'serve'],
      env: { PATH: '/bin', HOME: '/home/app', OLD: 'a=b', TOKEN: 'default' },
      image: {
        digest,
        cwd: '/app',
        uid: 7,
        gid: 50,
        stopSignal: 'SIGINT',
        container: { exposes: true },
        mounts: { '/var/lib/app': { volume: 'data' } }
      },
      ready: ['/bin/sh', '-c', 'ping || exit 1'],
      readyMs: 150_000,
      endpoints: { port: { kind: 'http', port: 3000 } },
      config: []
    })
    expect(notes).toContain('exposes 22/tcp, 3000/tcp, but only 3000 is an endpoint')
  })

  it('inherits nothing from the old image but its volumes', async () => {
    const { program, notes } = await release(second, {}, (await release(first)).program)
    const { image, ...fresh } = (await release(second)).program
    const mounts = { '/var/lib/app': { volume: 'data' }, '/cache': { volume: 'cache' } }
    expect(program).toEqual({ ...fresh, image: { ...image, mounts }, volumes: { cache: { kind: 'folder' } } })
    expect(notes).toBe(
      'The image no longer declares a volume at /var/lib/app. The volume data stays there, with its data.\nThese volumes start EMPTY, unless an operator binds or adopts a folder: cache (/cache).\nThese volumes keep their data: data (/var/lib/app).'
    )
  })

  it('refuses a folder volume that it neither mounts nor names', async () => {
    const [config, kept] = [{ ...second, Volumes: { '/a': {}, '/cache': {} } }, { kind: 'folder', kept: true } as const]
    await expect(release(config, { volumes: { cahce: kept } })).rejects.toThrow(/names cahce, .*: choose from .*cache/)
    const volumes = { cache: kept, more: kept, db: { kind: 'postgresql' } } as const
    expect((await release(config, { volumes, run: ['run', '{more}'] })).program.volumes).toMatchObject(volumes)
  })

  it('inherits what the author has chosen, but no transform', async () => {
    const chosen: ProgramCliSettings = {
      ready: '/up',
      config: ['TOKEN'],
      endpoints: { port: { kind: 'http', port: 1 } },
      onUpgrade: ['up'],
      stopMs: 5
    }
    const earlier = await release(first, { ...chosen, run: ['work'], settled: '/idle' })
    const { program } = await release(second, {}, { ...earlier.program, migrate: ['convert'] })
    expect(program).toMatchObject({ ...chosen, run: ['init', 'work'], env: { TOKEN: '{TOKEN}' }, settled: '/idle' })
    expect(program.migrate).toBeUndefined()
  })

  it('warns if its digest is that of the last release', async () => {
    expect((await release(second, {}, (await release(second)).program)).notes).toContain('SAME digest')
  })

  it('is refused after a release with named processes', async () => {
    const { program } = await release(first)
    await expect(release(second, {}, { ...program, name: 'web' })).rejects.toThrow('release a compose file')
  })

  it('passes only its volumes and values on to a folder', async () => {
    const { program } = await release(first, { config: ['TOKEN'] })
    expect(() => resolveProgramSettings('app', {}, program)).toThrow('add -- and the command of this folder')
    expect(Object.keys(resolveProgramSettings('app', { run: ['./a'] }, program)).sort()).toEqual([
      'config',
      'files',
      'ready',
      'run'
    ])
  })
})

it('the unpacked files of an image are removed when the command fails', async () => {
  let path = ''
  const io = { env: {}, onInterrupt: () => () => undefined } as unknown as Io
  const failing = withImageWorkspace(io, async ({ newPath }) => {
    await writeImage((path = newPath()), { layers: [] })
    throw new Error('failed')
  })
  await expect(failing).rejects.toThrow('failed')
  expect(existsSync(path)).toBe(false)
})
