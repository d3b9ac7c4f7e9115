import { expect, test } from 'vitest'
import { describeSkippedEnvValues, planEnvFileImport } from '../../src/settings/env-file-import.js'
import { container, createProgramReleases } from './programs.js'

const values = { DATA_DIR: '/srv', PASSWORD: 'a', MORE: 'b', 'env.web.LOG': 'c' }
const envFile = '/srv/shop/.env'
const older = { ...container({}), config: ['PASSWORD'], env: { DATA_DIR: '/data' } }
const compose = (files: string) => ({
  ...older,
  env: { ...older.env, INSTAR_ENV_FILES: files, INSTAR_ENV_LITERALS: 'DATA_DIR' }
})

test.each([
  ['fills only the declared names without an env_file', [compose('')], ['DATA_DIR', 'MORE']],
  ['fills its env_file, except for a literal value', [compose('web.env:.env')], ['DATA_DIR']],
  ['fills no other env_file', [compose('web.env')], ['DATA_DIR', 'MORE']],
  ['fills the names of a coming release', [older, { ...compose(''), config: ['MORE'] }], ['DATA_DIR']]
])('a .env file %s', (_, programs, skipped) => {
  const set = Object.fromEntries(Object.entries(values).filter(([name]) => !skipped.includes(name)))
  expect(planEnvFileImport(createProgramReleases(...programs), values, envFile)).toEqual({
    change: { set, envFile },
    skipped
  })
})

test.each([
  ['a class', []],
  ['a folder', [{}]],
  ['a compose file that Instar 0.4.0 has built', [older]]
])('%s gets all values of a file as overrides', (_, programs) => {
  expect(planEnvFileImport(createProgramReleases(...programs), values, envFile)).toEqual({
    change: { set: values },
    skipped: []
  })
})

test('a peer without a release gets all values with their file', () => {
  expect(planEnvFileImport(undefined, values, envFile).change).toEqual({ set: values, envFile })
})

test('the list of skipped names says which of them have a stored value', () => {
  expect(describeSkippedEnvValues(['A', 'B'], ['B', 'C']).join()).toMatch(/^Skipped A, B, .*stay unchanged: B\.$/)
})
