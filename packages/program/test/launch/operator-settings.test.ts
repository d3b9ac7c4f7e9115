import { symlinkSync, writeFileSync } from 'node:fs'
import type { ProgramPlan } from '@instar/formats'
import { listOperatorMounts } from '@instar/driver'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import {
  assertMountsCompatible,
  collectOperatorVariables,
  findMachineTimeZone,
  serializeProcessConfig,
  validateOperatorMount
} from '../../src/launch/operator-settings.js'
import { createJob, createTree, minimalImage } from '../jobs.js'

describe("an operator's variable", () => {
  it('for one process replaces that for all, and reaches no other process', () => {
    const values = { 'env.main.LOG': 'one', LOG: 'all', A: 'all', 'env.worker.B': 'other', 'mount.main.c': '/a:/b' }
    expect(collectOperatorVariables({ ...createJob('/peer'), values })).toEqual({ LOG: 'one', A: 'all' })
  })

  it('that a version declares goes only where the authors use it', () => {
    const own = { values: { NEW: 'a', OLD: 'b', USED: 'c' }, declaredNames: () => ['OLD', 'USED'] }
    expect(collectOperatorVariables({ ...createJob('/peer', { config: ['NEW'], env: { USED: '' } }), ...own })).toEqual(
      {
        USED: 'c'
      }
    )
  })
})

describe('a value from a .env file', () => {
  const listing = (files: string) => ({ env: { INSTAR_ENV_FILES: files } })

  it.each<[string, Partial<ProgramPlan>, boolean]>([
    ['reaches a service with that env_file', listing('db/.env'), true],
    ['reaches no service without an env_file', listing(''), false],
    [
      'belongs to the env_file with the longest path',
      { ...listing('.env'), processes: { db: { run: ['db'], ...listing('db/.env') } } },
      false
    ],
    [
      'overrides no literal value',
      { env: { ...listing('.env').env, DIR: '/data', INSTAR_ENV_LITERALS: 'DIR' } },
      false
    ],
    ["overrides a variable of its service's image", { env: { ...listing('.env').env, DIR: '/data' } }, true],
    ['goes only where the authors use it, if they declare it', { ...listing('.env'), config: ['DIR'] }, false],
    ['reaches each service of a release that lists no env_file', {}, true],
    ['overrides a variable of a single image', { name: undefined, env: { DIR: '/data' } }, true]
  ])('%s', (_, fields, isPassed) => {
    const job = createJob('/peer', { name: 'web', image: { ...minimalImage, container: {} }, ...fields })
    const values = { DIR: '/srv', 'env._file.DIR': '/shop/db/.env' }
    expect(collectOperatorVariables({ ...job, values, declaredNames: () => ['DIR'] })).toEqual(
      isPassed ? { DIR: '/srv' } : {}
    )
  })
})

describe("an operator's mount", () => {
  it.each([
    ['/srv/a/:/in/', false],
    ['/srv/a:/in:ro', false],
    ['/srv/a:/in:rw', true]
  ])('%s is writable: %s', (text, isWritable) => {
    expect(listOperatorMounts({ 'mount.a': text, OTHER: text })).toEqual([
      { name: 'mount.a', from: '/srv/a', to: '/in', isWritable }
    ])
  })

  it.each(['/a', 'a/b:/c', '/a:b', '/a:/b/..', '/a:/b:rwx'])('%s is refused', text => {
    expect(() => listOperatorMounts({ 'mount.a': text })).toThrow('mount.a must be two absolute paths')
  })

  it('reaches only the process that it names', () => {
    const values = { 'mount.all': '/a:/all', 'mount.web.one': '/a:/web', 'mount.db.one': '/a:/db' }
    expect(listOperatorMounts(values, 'web').map(each => each.to)).toEqual(['/all', '/web'])
    expect(listOperatorMounts(values)).toHaveLength(3)
  })

  it.each([
    ['read/inner', undefined],
    ['written', undefined],
    ['missing', 'does not exist'],
    ['peer', 'overlaps with ~/peer/keys'],
    ['peer/keys/inner', 'overlaps with ~/peer/keys'],
    ['to-keys', 'overlaps with ~/peer/keys'],
    ['written/inner', 'leads through ~/written, which the service can change'],
    ['detour/inner', 'leads through ~/granted, which the service can change']
  ])('of %s has the flaw: %s', (path, expected) => {
    const root = createTree('read/inner', 'written/inner', 'granted', 'peer/keys/inner')
    const links = { 'to-keys': 'peer/keys', detour: 'granted/out', 'granted/out': '../read' }
    for (const [link, target] of Object.entries(links)) symlinkSync(target, `${root}/${link}`)
    const values = { 'mount.a': `${root}/read:/a`, 'mount.b': `${root}/written:/b:rw` }
    const mount = { name: 'mount.c', from: `${root}/${path}`, to: '/c', isWritable: false }
    const flaw = validateOperatorMount(mount, values, [`${root}/peer/keys`], [`${root}/granted`])
    expect(flaw?.replaceAll(root, '~').split(':')[0]).toBe(expected && `~/${path} ${expected}`)
  })

  it('needs the sandbox', async () => {
    const job = { ...createJob('/peer'), launcher: { sandbox: undefined } }
    await expect(assertMountsCompatible(job, { 'mount.a': '/a:/b' })).rejects.toThrow(
      'The mount at /b needs the sandbox'
    )
  })

  it('cannot put a file over a folder of an image', async () => {
    const root = createTree('new/etc', 'folder')
    writeFileSync(`${root}/file`, '')
    const mount = (text: string, fields: Partial<ProgramPlan> = { image: minimalImage }) =>
      assertMountsCompatible(createJob(root, fields), { 'mount.a': `${root}/${text}` })
    await Promise.all([mount('folder:/etc'), mount('file:/etc/file'), mount('file:/etc', {})])
    await expect(mount('file:/etc')).rejects.toThrow('file is a file, but /etc is a folder in main')
  })
})

it.each<[string, Partial<ProgramPlan>, string, boolean]>([
  ['a program restarts for each declared value', {}, 'KEY', true],
  ['an image restarts for a value that it names', { image: minimalImage, env: { A: '{KEY:-x}' } }, 'KEY', true],
  [
    'an image restarts for a secret',
    { image: { ...minimalImage, container: { secrets: { '/key': 'KEY' } } } },
    'KEY',
    true
  ],
  ['an image does not restart for another value', { image: minimalImage, env: { A: '{KEYS}' } }, 'KEY', false],
  ['a process restarts for its variable', {}, 'env.main.A', true],
  ['a process restarts for its mount', {}, 'mount.main.a', true],
  ["a process does not restart for another one's mount", {}, 'mount.worker.a', false]
])('%s', (_, fields, name, restarts) => {
  const job = createJob('/peer', { config: ['KEY'], ...fields })
  expect(serializeProcessConfig({ ...job, values: { [name]: '/a:/b' } }) !== serializeProcessConfig(job)).toBe(restarts)
})

it.each(['', 'UTC', 'Etc/UTC', 'No/Where'])('a container gets no file for the time zone %j', name => {
  vi.stubEnv('TZ', name)
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(findMachineTimeZone()).toBeUndefined()
})
