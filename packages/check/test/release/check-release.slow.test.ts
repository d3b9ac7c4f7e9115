import { scryptSync } from 'node:crypto'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { checkRelease } from '../../src/index.js'

let connections = 0
const server = createServer(socket => void (connections++, socket.destroy())).listen(0, '127.0.0.1')
await once(server, 'listening')
afterAll(() => void server.close())
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
const webhook = `fetch('http://${address}')`

/** Checks a release in a confined process. Each argument is the default export of a module that has the function `tasks`. */
async function check(running: string, released: string, opening?: string) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-release-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await symlink(fileURLToPath(new URL('../../../../node_modules', import.meta.url)), join(folder, 'node_modules'))
  const tasks = await readFile(new URL('tasks.mjs', import.meta.url), 'utf8')
  const modules = [join(folder, 'old.mjs'), join(folder, 'new.mjs')] as const
  await writeFile(modules[0], `${tasks}\nexport default ${running}`)
  await writeFile(modules[1], `${tasks}\nexport default ${released}`)
  const specifications = opening === undefined ? [] : [join(folder, 'calls.mjs')]
  const calls = `import { defineCalls } from '@instar/check'\nexport default defineCalls(tasks().contract, { opening: ${opening} })`
  for (const path of specifications) await writeFile(path, `${tasks}\n${calls}`)
  const terms = { sharesState: true, compatible: false, rollsBackData: true, drops: [], losesInRollback: false }
  return (await checkRelease([{ modules, specifications, terms }]))[0]
}

const erasure = { kind: 'failure', report: { fault: { kind: 'erasure' } } }

describe('the confined check of a release', () => {
  it.for([
    ['awaits a refused connection', `notify: () => ${webhook}`],
    ['leaves a refused connection behind', `notify: () => void ${webhook}`]
  ])('finds an erasure beside a method that %s', async ([, notify]) => {
    expect(await check('tasks()', `tasks({ hasDue: true, ${notify} })`)).toMatchObject(erasure)
    expect(connections).toBe(0)
  })

  it('takes a refused connection for no crash, and reports it', async () => {
    expect(await check('tasks()', `tasks({ notify: () => ${webhook} })`)).toMatchObject({
      kind: 'pass',
      report: { attempts: [`connect to ${address}`] }
    })
  })

  it('finds an erasure beside a method for which it has no arguments', async () => {
    const input = "input: z.tuple([z.string().refine(text => text === 'sesame')])"
    expect(await check(`tasks({ ${input} })`, `tasks({ hasDue: true, ${input} })`)).toMatchObject(erasure)
  })

  it('finds an erasure beside a method in which the running release ends its process', async () => {
    expect(await check('tasks({ notify: () => process.exit(3) })', 'tasks({ hasDue: true })')).toMatchObject(erasure)
  })

  it('finds an erasure in one of 40 collections in its first histories', async () => {
    const result = await check('tasks({ others: 39 })', 'tasks({ others: 39, hasDue: true })')
    expect(result).toMatchObject(erasure)
    expect(result?.kind === 'failure' && result.report.histories).toBeLessThan(3)
  })

  it('gives a class the password hashes that it would get outside the check', async () => {
    const [first, second] = ['a', 'b'].map(salt => scryptSync('x', salt, 8, { N: 4 }).toString('hex'))
    const notify = `async notify() {
      const { scrypt, scryptSync } = await import('node:crypto')
      const key = await new Promise(done => scrypt('x', 'a', 8, { N: 4 }, (_, key) => done(key)))
      if (key.toString('hex') + scryptSync('x', 'b', 8, { N: 4 }).toString('hex') !== '${first}${second}') throw new Error('wrong')
      key.fill(0)
    }`
    expect(await check('tasks()', `tasks({ ${notify} })`)).toMatchObject({ kind: 'pass' })
  })

  it('has no verdict if the new release ends its process', async () => {
    expect(await check('tasks()', 'tasks({ notify: () => process.exit(3) })')).toMatchObject({
      kind: 'undecided',
      cause: 'its process ended: exit code 3, in notify'
    })
  })

  it('does not apply if the running release crashes in the opening calls', async () => {
    const result = await check('tasks({ notify: () => missing() })', 'tasks()', 'service => service.notify()')
    expect(result).toMatchObject({ kind: 'inapplicable' })
  })

  it('needs an exampleConfig, unless the running release lacks one too', async () => {
    const needy = 'tasks({ config: z.object({ KEY: z.string() }) })'
    const cause = expect.stringContaining('exampleConfig') as string
    expect(await check('tasks()', needy)).toMatchObject({ kind: 'undecided', cause })
    expect(await check(needy, needy)).toMatchObject({ kind: 'inapplicable', cause })
  })

  it('has no verdict if the opening calls are wrong', async () => {
    expect(await check('tasks()', 'tasks()', 'service => service.get(7)')).toMatchObject({
      kind: 'undecided',
      cause: expect.stringContaining('Correct opening in defineCalls') as string
    })
  })

  it('does not apply if the running release cannot load', async () => {
    expect(await check('missing()', 'tasks()')).toMatchObject({
      kind: 'inapplicable',
      cause: 'the old version fails: missing is not defined'
    })
  })
})
