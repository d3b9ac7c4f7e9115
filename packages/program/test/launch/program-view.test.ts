import { existsSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import type { ProgramPlan } from '@instar/formats'
import { writeFolderBinding } from '@instar/driver/files'
import type { SandboxAccess } from '@instar/sandbox'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { buildCommandFolderView } from '../../src/launch/program-view.js'
import { createJob, createTree, minimalImage } from '../jobs.js'

let root: string
beforeEach(() => {
  root = createTree('new', 'old', 'state/data', 'photos', 'uploads', 'keys')
  vi.stubEnv('TZ', 'UTC')
})
afterEach(() => void vi.unstubAllEnvs())

const media = { name: 'media', path: '/volumes/media', copy: undefined }
const members = [{ from: '/members', to: '/instar/members' }]
const release = '~/new /instar/release'
const ownMounts = () => ({ 'mount.a': `${root}/photos:/a`, 'mount.b': `${root}/uploads:/b:rw` })

/** Lists each mount as its source and its place. `~` is the root of the test. */
function listMounts({ read = [], write = [], image }: SandboxAccess) {
  const show = (each: (typeof read)[number]) =>
    (typeof each === 'string' ? each : `${each.from} ${each.to}`).replaceAll(root, '~')
  return {
    read: read.map(show),
    write: write.map(show),
    image: image?.mounts.map(each => show(each) + (each.isReadOnly ? ' ro' : ''))
  }
}

describe('a program', () => {
  it('reads its release, and writes only to its data, its volumes and the mounts with :rw', async () => {
    const job = { ...createJob(root, { previous: 'old' }, [media]), values: ownMounts() }
    const { reach, ...paths } = await buildCommandFolderView(job, [], '/work', members)
    expect(paths).toEqual({ cwd: '/instar/release', data: `${root}/state/data`, folders: [media] })
    expect(reach).toMatchObject({ overlays: [], hide: [] })
    expect(listMounts(reach)).toEqual({
      read: [release, '/members /instar/members', '~/photos /a'],
      write: ['~/state/data ~/state/data', '/work /work', '/volumes/media /volumes/media', '~/uploads /b']
    })
  })

  it('writes only to copies in a rehearsal, which it sees at the real paths', async () => {
    const job = createJob(root, {}, [media, { name: 'mail', path: '/mail', copy: '/copy' }])
    const { reach } = await buildCommandFolderView(
      {
        ...job,
        values: ownMounts(),
        shownDirectory: '/real',
        outsideAccess: 'read',
        overlays: new Map([['data', {}]])
      },
      []
    )
    expect(reach).toMatchObject({ overlays: [{ name: 'data', path: '/real/data' }] })
    expect(listMounts(reach)).toEqual({
      read: [release, '/volumes/media /volumes/media', '~/photos /a', '~/uploads /b'],
      write: ['~/state/data /real/data', '/copy /mail']
    })
  })

  it.each<[string, Partial<ProgramPlan>, string[], boolean]>([
    ['reads the previous release if its command names it', { previous: 'old' }, ['{previous}/x'], true],
    ['reads the previous release if a variable names it', { previous: 'old', env: { A: '{previous}' } }, [], true],
    ['has no previous release in its first version', {}, ['{previous}'], false]
  ])('%s', async (_, fields, words, isShown) => {
    const { previous, reach } = await buildCommandFolderView(createJob(root, fields), words)
    expect(previous).toBe(isShown ? '/instar/previous' : undefined)
    expect(listMounts(reach).read).toEqual(isShown ? [release, '~/old /instar/previous'] : [release])
  })

  it.each([
    ['cannot write to an unused data folder during an overlap', 'serve', '', 'read'],
    ['writes to a data folder that it names during an overlap', '{data}', '', 'write'],
    ['writes to a data folder with files during an overlap', 'serve', 'tables', 'write']
  ] as const)('%s', async (_, word, content, access) => {
    mkdirSync(`${root}/state/data/${content}`, { recursive: true })
    const { reach } = await buildCommandFolderView(createJob(root, { overlap: true, run: [word] }), [])
    expect(listMounts(reach)[access]).toContain('~/state/data ~/state/data')
  })

  it('does not see the snapshots inside its bound folders, but sees its own folders of that name (R26)', async () => {
    const snapshots = ['state/data', 'photos'].map(folder => `${root}/${folder}/.instar-snapshots`)
    for (const path of snapshots) mkdirSync(path)
    const view = (isBound: boolean) =>
      buildCommandFolderView(createJob(root, {}, [{ ...media, path: `${root}/photos`, isBound }]), [])
    expect((await view(false)).reach.hide).toEqual([])
    await writeFolderBinding(`${root}/state`, `${root}/state/data`)
    expect((await view(true)).reach.hide).toEqual(snapshots)
  })

  it("does not start with a mount of the peer's keys", async () => {
    const viewing = buildCommandFolderView({ ...createJob(root), values: { 'mount.a': `${root}/keys:/a` } }, [])
    await expect(viewing).rejects.toThrow(/^The mount at \/a cannot be used, because .* overlaps/)
    await expect(viewing).rejects.toHaveProperty('code', 'ProcessNotStarted')
  })

  it("uses the machine's paths without a sandbox", async () => {
    const job = { ...createJob(root), volumes: undefined, launcher: { sandbox: undefined } }
    expect(await buildCommandFolderView(job, [])).toEqual({
      cwd: `${root}/new`,
      data: `${root}/state/data`,
      folders: [],
      reach: {}
    })
  })
})

describe('an image', () => {
  it('can write neither to a read-only volume nor to a published file', async () => {
    symlinkSync('/etc', `${root}/new/conf`)
    const mounts = { '/db': { volume: 'data' }, '/media': { volume: 'media', readOnly: true }, '/conf/app': {} }
    const { reach, ...paths } = await buildCommandFolderView(
      createJob(root, { image: { ...minimalImage, cwd: '/app', mounts } }, [media]),
      ['{media}']
    )
    expect(paths).toEqual({ cwd: '/app', data: '/db', folders: [{ name: 'media', path: '/media' }] })
    expect(listMounts(reach).image).toEqual([
      '/volumes/media /media ro',
      '~/state/data /db',
      '/instar/release/etc/app /conf/app ro'
    ])
  })

  it('gets only the further folders that its command names', async () => {
    const job = createJob(root, { image: minimalImage, previous: 'old' }, [media])
    const { reach, cwd } = await buildCommandFolderView(job, ['{media}', '{previous}'], '/work', members)
    expect(cwd).toBe('/')
    expect(listMounts(reach).image).toEqual([
      '/volumes/media /instar/volumes/media',
      '/instar/previous /instar/previous',
      '/work /work',
      '/instar/members /instar/members'
    ])
  })

  it("gets the operator's mounts through its sandbox, which limits the writes", async () => {
    const { reach } = await buildCommandFolderView(
      { ...createJob(root, { image: minimalImage }), values: ownMounts() },
      []
    )
    expect(listMounts(reach)).toEqual({
      read: [release, '~/photos /instar/mounts/0'],
      write: ['~/state/data ~/state/data', '~/uploads /instar/mounts/1'],
      image: ['/instar/mounts/0 /a', '/instar/mounts/1 /b']
    })
  })

  it("cannot write to the machine's time zone", async () => {
    vi.stubEnv('TZ', 'Europe/Berlin')
    const { reach } = await buildCommandFolderView(createJob(root, { image: { ...minimalImage, container: {} } }), [])
    const zone = '/usr/share/zoneinfo/Europe/Berlin'
    expect(listMounts(reach).read.join().includes(zone)).toBe(existsSync(zone))
    expect(listMounts(reach).write).toEqual(['~/state/data ~/state/data'])
  })

  it('starts as the user to which its script would switch, unless it is a container', async () => {
    writeFileSync(`${root}/new/start`, '#!/bin/sh\nexec gosu $USER serve')
    const start = (container?: object) =>
      buildCommandFolderView(createJob(root, { run: ['/start'], image: { ...minimalImage, container } }), [])
    expect((await start()).reach.image?.uid).toBe(1000)
    expect((await start({})).reach.image?.uid).toBe(0)
  })

  it.each([
    ['SIGINT', 'SIGINT'],
    ['SIGOTHER', 'SIGTERM']
  ])('runs as its user, and gets for %s the signal %s', async (stopSignal, expected) => {
    const job = createJob(root, { image: { ...minimalImage, container: {}, uid: 70, gid: 71, stopSignal } })
    expect((await buildCommandFolderView(job, [])).reach.image).toMatchObject({
      uid: 70,
      gid: 71,
      stopSignal: expected
    })
  })
})
