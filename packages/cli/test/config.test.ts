import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createFirstPeerIdentity } from '@instar/node/control'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { runInstarInProcess } from './in-process.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-config-'))
  await createFirstPeerIdentity(directory)
})
afterEach(() => rm(directory, { recursive: true }))

const config = (...words: string[]) =>
  runInstarInProcess(directory, ['service', 'config', ...words, '--data', directory])

it('changes the values of a stopped peer', async () => {
  await writeFile(join(directory, 'key'), 'one\ntwo\n')
  await writeFile(join(directory, 'env'), 'USER=ada\nPORT=25\n')
  await config('--set', 'KEY', '--file', 'key')
  await config('--file', 'env')
  await config('--remove', 'PORT')
  await config('--remove', 'USER', '--dry-run')
  expect(JSON.parse(await readFile(join(directory, 'service-config.json'), 'utf8'))).toEqual({
    KEY: 'one\ntwo',
    USER: 'ada',
    'env._file.USER': join(directory, 'env')
  })
  expect((await config()).out).toBe('KEY\nUSER\n')
})

it('imports comments, empty values and values of several lines', async () => {
  await writeFile(join(directory, 'env'), '  # X=1\r\n\r\nexport A = "a#\nb" # note\nB=\nD=$a"b\\c\nC=c=d # note')
  await config('--file', 'env')
  expect(JSON.parse(await readFile(join(directory, 'service-config.json'), 'utf8'))).toMatchObject({
    A: 'a#\nb',
    B: '',
    C: 'c=d',
    D: '$a"b\\c'
  })
  expect((await config()).out).toBe('A\nB\nC\nD\n')
})

it('keeps a value of --set as an override, whether a file has that name before or afterwards', async () => {
  await writeFile(join(directory, 'key'), 'own')
  await writeFile(join(directory, 'env'), 'BEFORE=file\nAFTER=file')
  await config('--set', 'BEFORE', '--file', 'key')
  await config('--file', 'env')
  await config('--set', 'AFTER', '--file', 'key')
  expect(JSON.parse(await readFile(join(directory, 'service-config.json'), 'utf8'))).toEqual({
    BEFORE: 'file',
    AFTER: 'own'
  })
})

it.each([
  'sesame',
  'KEY: sesame',
  '=sesame',
  '1sesame=',
  'KEY="sesame',
  'KEY="open"sesame',
  'KEY=open#sesame',
  'KEY=#sesame',
  'KEY="open\\"#sesame"'
])('imports nothing from a file with the line `%s`', async line => {
  await writeFile(join(directory, 'env'), `A="one\ntwo"\n${line}\nB=2\n`)
  const { err } = await config('--file', 'env')
  expect(err).toContain('line 3 is malformed')
  expect(err).not.toContain('sesame')
  expect((await config()).out).toBe('No value is set.\n')
})

it.each([
  ['--set KEY sesame', 'pass the value on standard input'],
  ['--set KEY=sesame', 'pass the value on standard input'],
  ['--set smtp://sesame', 'must begin with a letter'],
  ['--set KEY', 'is empty'],
  ['--set KEY --file nowhere', 'nowhere cannot be read'],
  ['--set KEY --file /dev/zero', 'more than 65536 characters'],
  ['--remove KEY', 'KEY is not set']
])('refuses `service config %s` without printing a secret', async (words, message) => {
  const { code, err } = await config(...words.split(' '))
  expect(code).toBe(2)
  expect(err).toContain(message)
  expect(err).not.toContain('sesame')
})

it('takes the binding of an endpoint from the command line, and refuses a malformed one', async () => {
  for (const wrong of ['endpoint.s3=65536', 'endpoint.s3=1.2.3:80', 'endpoint.s3=public', 'port.s3=0'])
    expect((await config('--set', wrong)).err).toContain('endpoint s3 must be')
  expect((await config('--set', 'port.a=1', '--set', 'port.b=2')).err).toContain('takes one value')
  await config('--set', 'endpoint.s3=public:[::]:8333')
  expect((await config()).out).toBe('endpoint.s3\n')
})
