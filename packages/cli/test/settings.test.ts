import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeTicket } from '@instar/formats'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { runCliCaptured } from '../src/run.js'

const network = 'a'.repeat(64)
let cwd: string
beforeEach(async () => {
  cwd = await mkdtemp(join(tmpdir(), 'instar-settings-'))
  await mkdir(join(cwd, 'one'))
  await writeFile(join(cwd, 'one/config.json'), JSON.stringify({ network }))
})
afterEach(() => rm(cwd, { recursive: true, force: true }))

const instar = (line: string) => runCliCaptured(line.split(' '), { cwd })

test.each([
  'peer start --data one',
  'join TICKET',
  'join TICKET --adopt one --copy',
  'peer start --data one --install --dry-run'
])('%s refuses a bad setting, and writes nothing', async line => {
  const ticket = encodeTicket({ network, addresses: [] })
  const { code, err } = await instar(`${line.replace('TICKET', ticket)} --set mdns=true --set upnp=yes`)
  expect([code, err]).toEqual([2, 'instar: --set upnp cannot be "yes": expected true or false. (BadInput)\n'])
  expect(await readdir(cwd, { recursive: true })).toEqual(['one', 'one/config.json'])
})

test('the help names every setting, and its examples are valid', async () => {
  const help = /Settings.*?\n\n/s.exec((await instar('peer start --help')).out)![0]
  const { err } = await instar('peer start --data one --set unknown=1')
  for (const name of /one of (.*)\./.exec(err)![1]!.split(', ')) expect(help).toContain(` ${name}`)
  const examples = help.match(/(?<=^ {2})\S+=\w\S*/gm)!.map(each => `--set ${each}`)
  expect(await instar(`peer start --data one --install --dry-run --http 80 ${examples.join(' ')}`)).toMatchObject({
    code: 0,
    err: ''
  })
})

test('an unknown option points to the settings', async () => {
  expect((await instar('peer start --upnp')).err).toContain('--set <name=value>')
})
