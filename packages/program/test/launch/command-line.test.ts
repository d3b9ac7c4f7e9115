import { mainProcessOf, type ProgramPlan } from '@instar/formats'
import { afterEach, describe, expect, it, vi } from 'vitest'
import {
  buildCommandLine,
  buildDatabaseVariables,
  getInheritedEnvironment,
  selectDeclaredConfig
} from '../../src/launch/command-line.js'
import { minimalImage, minimalProgram } from '../jobs.js'

const port = { name: 'port', kind: 'http', host: '127.0.0.1', port: 20_000 } as const
const admin = { ...port, name: 'admin', inside: { host: '10.0.2.100', port: 81 } }

function build(fields: Partial<ProgramPlan>, values: Partial<Parameters<typeof buildCommandLine>[1]> = {}) {
  const process = mainProcessOf({ ...minimalProgram, ...fields })
  return buildCommandLine(process.run, {
    process,
    data: '/data',
    folders: [{ name: 'media', path: '/media' }],
    endpoints: [port, admin],
    config: { SET: 'a', EMPTY: '' },
    configNames: ['SET', 'EMPTY', 'UNSET'],
    databases: { placeholders: { db: 'address' }, env: { DB_URL: 'url' } },
    ...values
  })
}

describe('a command', () => {
  it.each([
    ['{data} {media} {db} {SET}', '/data /media address a'],
    ['{node}', process.execPath],
    ['{port.host}:{port}', '127.0.0.1:20000'],
    ['{admin.host}:{admin}', '10.0.2.100:81'],
    ['{SET:-x},{EMPTY:-x},{UNSET:-x}', 'a,x,x'],
    ['{SET-x},{EMPTY-x},{UNSET-x}', 'a,,x'],
    ['{SET:+x},{EMPTY:+x},{UNSET:+x}', 'x,,'],
    ['{UNSET:-{data}/x} {SET:+-k={SET}}', '/data/x -k=a']
  ])('gets the values of %s', (word, expected) => {
    expect(build({ run: [word] }).argv).toEqual([expected])
  })

  it('keeps all other text in braces', () => {
    const run = ['${data}', '{"a":1}', '{other}', '{OTHER:-x}', '{-x}', '{file}', '{previous}']
    expect(build({ run }).argv).toEqual(run)
    expect(build({ run }, { configNames: [] }).argv).toEqual(run)
  })

  it('gets its file, the previous release and the members', () => {
    const values = {
      file: '/dump',
      previous: '/old',
      fillMembers: (text: string) => text.replace('{members}', '/list')
    }
    expect(build({ run: ['{file}', '{previous}', '{members}'] }, values).argv).toEqual(['/dump', '/old', '/list'])
  })
})

describe('the environment', () => {
  afterEach(() => void vi.unstubAllEnvs())

  it("has the values and the port, but none of the peer's secrets", () => {
    const inherited = { PATH: '/bin', HOME: '/home/ada', LANG: 'de', LC_ALL: 'C', TZ: 'UTC', TMPDIR: '/scratch' }
    for (const [name, value] of Object.entries({ ...inherited, TOKEN: 'secret' })) vi.stubEnv(name, value)
    expect(getInheritedEnvironment()).toEqual(inherited)
    expect(build({}).env).toEqual({ ...inherited, SET: 'a', EMPTY: '', PORT: '20000', DB_URL: 'url' })
  })

  it('of an image has only its databases, and its own variables that have a value', () => {
    const env = { A: '{SET}', B: '{UNSET}', C: '{UNSET:-x}' }
    expect(build({ image: minimalImage, env }).env).toEqual({ A: 'a', C: 'x', DB_URL: 'url' })
  })

  it('has no PORT if another process listens there', () => {
    expect(build({}, { endpoints: [{ ...port, process: 'web' }, admin] }).env).not.toHaveProperty('PORT')
  })

  it('lets the authors replace PORT', () => {
    const { env } = build({ env: { PORT: '80' } })
    expect(env).toMatchObject({ PORT: '80' })
  })
})

it('a program gets only the values that it has declared', () => {
  expect(selectDeclaredConfig({ config: ['A', 'B'] }, { A: 'a', C: 'c' })).toEqual({ A: 'a' })
})

describe('a database', () => {
  const [url, address] = ['postgres://ada:s%21@host/shop', 'postgres://ada@host/shop']
  const postgresql = { kind: 'postgresql' } as const
  const other = { kind: 'database' as const, save: ['save'], restore: ['restore'] }
  const secrets = { DB_URL: url, DB_PASSWORD: 's!' }

  it.each<[string, ProgramPlan['volumes'], string, object]>([
    ['has its password only in the environment', { db: postgresql, other }, url, { ...secrets, PGPASSWORD: 's!' }],
    ['sets no PGPASSWORD beside a second PostgreSQL', { db: postgresql, postgresql }, url, secrets],
    ['sets PGPASSWORD if it is the only one', { db: postgresql }, url, { ...secrets, PGPASSWORD: 's!' }],
    ['of another kind sets no PGPASSWORD', { db: other }, url, secrets],
    ['without a password sets only its URL', { db: postgresql }, address, { DB_URL: address }]
  ])('%s', (_, volumes, bound, env) => {
    const values = buildDatabaseVariables({ ...minimalProgram, volumes }, { 'database.db': `own:${bound}` })
    expect(values).toStrictEqual({ placeholders: { db: address }, env })
  })
})
