// The commands keep secrets out of releases, command lines and child processes.

import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { encodeTicket } from '@instar/formats'
import { createTemporaryFolder } from '@instar/node/control'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createProcessIo } from '../src/process-io.js'
import { runInstarInProcess } from './in-process.js'

/** Creates a folder with the program `app` and these empty files, each with its mode. */
function createProject(modes: Record<string, number> = {}) {
  const cwd = createTemporaryFolder('instar-secrets-')
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const umask = process.umask(0o022)
  for (const [path, mode] of Object.entries({ 'app/serve': 0o755, ...modes })) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), '', { mode })
  }
  process.umask(umask)
  const run = (line: string) => runInstarInProcess(cwd, line.split(' '))
  return { cwd, run, create: (words: string) => run(`network create --dry-run --program ${words} -- ./serve {data}`) }
}

it.for([
  ['.env', 0o644],
  ['key', 0o600]
] as const)('a release with the private file %s is refused, unless the author names it', async ([path, mode]) => {
  const { create } = createProject({ [`app/${path}`]: mode })
  expect((await create('app')).err).toContain(`add --public ${path}`)
  expect(await create(`app --public ${path}`)).toMatchObject({ code: 0 })
})

it('a folder is not adopted if the keys would lie in it', async () => {
  const { create } = createProject({ 'data/file': 0o644 })
  expect((await create('app --adopt data --keys data/keys')).err).toContain('could read the keys')
})

it.for([
  ['an invitation', { invitation: { document: btoa('terms'), secret: btoa('s'.repeat(32)) } }, 'standard input'],
  ["a client's connection string", { token: `instar_${'A'.repeat(43)}` }, 'ask for an invitation']
] as const)('join refuses %s as its argument', async ([, secret, advice]) => {
  const { cwd, run } = createProject()
  const ticket = encodeTicket({ network: 'ab'.repeat(32), addresses: [], ...secret })
  expect((await run(`join ${ticket} --data peer --dry-run`)).err).toContain(advice)
  expect(existsSync(join(cwd, 'peer'))).toBe(false)
})

it.for(['INSTAR_PASSPHRASE', 'INSTAR_OPTIONS'])('child processes do not inherit %s', name => {
  vi.stubEnv(name, 'secret')
  const listen = vi.spyOn(process.stdout, 'on').mockReturnThis()
  onTestFinished(() => {
    listen.mockRestore()
    vi.unstubAllEnvs()
  })
  expect([createProcessIo().env[name], process.env[name]]).toEqual(['secret', undefined])
})
