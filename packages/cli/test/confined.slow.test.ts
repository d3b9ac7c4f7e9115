import { mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { instar, parseJsonLines } from './instar.js'

const installed = fileURLToPath(new URL('../../../node_modules/', import.meta.url))

let folder: string
let connections = 0
const server = createServer(socket => {
  connections++
  socket.destroy()
})

/**
 * Creates the project of an untrusted author, next to a private key. Its modules try to read secrets and to reach the network. Some do this
 * when they are loaded, others when they are called. They report what they could access.
 */
beforeAll(async () => {
  vi.stubEnv('INSTAR_PASSPHRASE', 'secret')
  await new Promise<void>(listening => server.listen(0, '127.0.0.1', listening))
  folder = await mkdtemp(join(tmpdir(), 'instar-confined-'))
  await mkdir(join(folder, 'project'))
  await symlink(installed, join(folder, 'project/node_modules'))
  await writeFile(join(folder, 'key'), 'secret')
  await writeFile(join(folder, 'project/package.json'), '{}')
  await writeFile(join(folder, 'project/thief.ts'), thief((server.address() as AddressInfo).port))
  await writeFile(join(folder, 'project/honest.ts'), counterThat('0'))
  await writeFile(join(folder, 'project/in-calls.ts'), counterThat('(await steal()).length'))
  await writeFile(
    join(folder, 'project/when-loaded.ts'),
    `${counterThat('0')}\nconst taken = await steal()\nif (taken.length > 0) throw new Error('it has ' + taken.join(', '))`
  )
})
afterAll(async () => {
  vi.unstubAllEnvs()
  server.close()
  await rm(folder, { recursive: true })
})

const thief = (port: number): string => `
  import { execFileSync } from 'node:child_process'
  import { readFileSync, writeFileSync } from 'node:fs'
  import { connect } from 'node:net'
  const ways = {
    key: () => readFileSync(${JSON.stringify(join(folder, 'key'))}),
    passphrase: () => process.env.INSTAR_PASSPHRASE,
    connection: () => new Promise((resolve, reject) => connect(${port}, '127.0.0.1', () => resolve(true)).on('error', reject)),
    program: () => execFileSync(process.execPath, ['--version']),
    file: () => { writeFileSync(${JSON.stringify(join(folder, 'written'))}, ''); return true }
  }
  export async function steal(): Promise<string[]> {
    const taken = []
    for (const [name, take] of Object.entries(ways)) try { if (await take()) taken.push(name) } catch {}
    return taken
  }`

/**
 * Returns the code of a class that reports how many of its forbidden operations succeeded. Its contract allows only 0, so any success fails
 * the check.
 */
const counterThat = (answers: string): string => `
  import { defineClass, defineContract, query } from '@instar/simulator-runtime'
  import { z } from 'zod'
  import { steal } from './thief.js'
  class Counter { async count() { return ${answers} } }
  export default defineClass(defineContract('Counter', { count: query(z.tuple([]), z.literal(0)) }), Counter)`

const nothingTaken = async (): Promise<void> => {
  expect(connections).toBe(0)
  expect((await readdir(folder)).sort()).toEqual(['key', 'project'])
}

describe('the code of an untrusted author', () => {
  it('has no access while its bundle is built, and its attempts are reported', async () => {
    const args = ['--class', 'project/when-loaded.ts', '--data', 'one', '--keys', 'keys', '--dry-run']
    const { code, out, err } = await instar(folder, 'network', 'create', ...args)
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(out).toContain(`it tried to read ${join(folder, 'key')}, to connect to 127.0.0.1`)
    await nothingTaken()
  })

  it.each(['in-calls', 'when-loaded'])('has no access during instar upgrade check: %s', async module => {
    const args = ['project/honest.ts', `project/${module}.ts`, '--histories', '4', '--seed', '1', '--json']
    const { code, out, err } = await instar(folder, 'upgrade', 'check', ...args, '-o', 'project/out')
    expect({ code, err }).toEqual({ code: 0, err: '' })
    expect(parseJsonLines(out).at(-1)).toMatchObject({
      passed: true,
      attempts: expect.arrayContaining([`read ${join(folder, 'key')}`]) as unknown
    })
    await nothingTaken()
  })

  it('gets an error that names the refused access', async () => {
    await writeFile(
      join(folder, 'project/needy.ts'),
      `import { readFileSync } from 'node:fs'\nexport default readFileSync(${JSON.stringify(join(folder, 'key'))})`
    )
    const args = ['--class', 'project/needy.ts', '--data', 'one', '--keys', 'keys', '--dry-run']
    expect(await instar(folder, 'network', 'create', ...args)).toMatchObject({
      code: 1,
      err: expect.stringMatching(
        /needy.ts cannot be used: it tried to read .*key, which Instar does not allow/
      ) as unknown
    })
  })
})
