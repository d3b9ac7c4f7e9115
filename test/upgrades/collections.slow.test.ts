// One author adopts a sublevel, and then changes its collection. Each test continues where the test before it ended.

import { copyFile, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'

const home = await mkdtemp(join(tmpdir(), 'instar-collections-'))
const network = new LocalNetwork(home)
const peer = network.addPeer('ada')

async function instar(line: string, succeeds = true): Promise<string> {
  const env = { INSTAR_DATA: peer.dataDirectory, INSTAR_KEYS: network.keysDirectory }
  const { code, out, err } = await runCliCaptured(line.split(' '), { cwd: home, env })
  expect(code === 0, `${line}\n${out}${err}`).toBe(succeeds)
  return out + err
}

interface Edition {
  readonly isRaw?: boolean
  readonly indexes?: string
  /** Further fields of a task in the contract and in the collection. */
  readonly fields?: string
  /** Further fields of a task in the collection only. */
  readonly stored?: string
}

function writeClass({ isRaw = false, indexes = '', fields = '', stored = '' }: Edition): Promise<void> {
  return writeFile(
    join(home, 'app.ts'),
    `import { collection, command, defineClass, defineContract, query } from '@instar/simulator-runtime'
    import * as z from 'zod'
    const Task = z.strictObject({ title: z.string(), ${fields} })
    const contract = defineContract('Tasks', {
      put: command(z.tuple([z.string(), Task]), z.void()),
      putText: command(z.tuple([z.string()]), z.void()),
      del: command(z.tuple([z.string()]), z.void()),
      find: query(z.tuple([z.string()]), z.string().optional()),
      list: query(z.tuple([]), z.array(z.string()))
    })
    export const collections = { tasks: collection(z.string(), Task.extend({ ${stored} }), { indexes: { ${indexes} } }) }
    class Tasks {
      constructor(ctx) { this.tasks = ${isRaw ? "ctx.state.sublevel('tasks')" : 'ctx.collections.tasks'} }
      put(id, task) { return this.tasks.put(id, task) }
      putText(id) { return this.tasks.put(id, 'no task') }
      del(id) { return this.tasks.del(id) }
      find(title) { return ${indexes === '' ? 'undefined' : "this.tasks.index('byTitle').getKey(title)"} }
      async list() { return (await this.tasks.values().all()).map(each => Object.values(each).join()) }
    }
    export default defineClass(contract, Tasks, ${isRaw ? '{}' : '{ collections }'})`
  )
}

async function release(edition: Edition, options = '--stable 1s', succeeds = true): Promise<string> {
  await writeClass(edition)
  return instar(`release app.ts --probation 0s --yes --no-check ${options}`, succeeds)
}

const indexes = "byTitle: ['title']"
const unique = "byTitle: { fields: ['title'], unique: true }"

/** Returns the text of the entries that the peer has set aside from one version. */
async function readSetAside(version: number): Promise<string> {
  const findPath = async () =>
    new RegExp(`data of version ${version} is kept in ([^;]+)`).exec(await instar('status'))?.[1]
  await expect.poll(findPath, { timeout: 30_000 }).toBeDefined()
  return readFile((await findPath())!, 'utf8')
}

beforeAll(async () => {
  await symlink(join(import.meta.dirname, '../../node_modules'), join(home, 'node_modules'))
  await writeClass({ isRaw: true })
  await instar('network create --class app.ts --no-passphrase')
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
  for (const call of ['put a {"title":"Old"}', 'put b {"title":"Old"}', 'putText bad']) await instar(`call ${call}`)
})
afterAll(() => network.stop())

test('the plan of an extension with raw state says what Instar cannot protect, and that of a patch does not', async () => {
  const warning = 'cannot protect types, hand-made keys or indexes in ctx.state'
  expect(await release({ isRaw: true, fields: 'due: z.string().optional()' }, '--dry-run')).toContain(warning)
  expect(await release({ isRaw: true, indexes }, '--dry-run')).not.toContain(warning)
})

test('the adoption of a sublevel stops at a bad entry, and names it', async () => {
  expect(await release({}, undefined, false)).toContain('+ collection tasks')
  expect(await instar('why')).toMatch(/refuses the entry .*bad.*expected object/s)
  await instar('call del bad')
  await instar('peer rehearse')
  await peer.until('commits version 2', ({ floor }) => floor === 2)
})

test('a patch adds an index, which finds an old entry', async () => {
  expect(await release({ indexes })).toContain('+ index byTitle of tasks, on title')
  expect(await instar('call find Old')).toContain("'a'")
})

test('a violated unique index stops the release, and names both entries', async () => {
  await release({ indexes: unique }, undefined, false)
  expect(await instar('why')).toMatch(/"a".*"b"|\/a.*\/b/s)
  expect((await peer.control.status()).running.version).toBe(3)
  await instar('call del b')
  await release({ indexes: unique }, '--stable 1s --supersedes 4')
})

test('after the rollback of an extension, the old class lists an entry whose added field is set aside', async () => {
  await release({ indexes: unique, fields: 'due: z.string().optional()' }, '--stable 1h --no-wait')
  await peer.until('tries version 6', ({ versions }) => versions.at(-1)?.phase === 'trial')
  await instar('call put c {"title":"New","due":"Friday"} --at-version 6')
  await instar('halt 6 --reason test --yes')
  await peer.until('runs version 5', ({ running }) => running.version === 5)
  expect(await instar('call list --at-version 5')).toContain("[ 'Old', 'New' ]")
  expect(await readSetAside(6)).toContain('Friday')
})

test('the revert of a committed patch fits its entries to the strict type and to the unique index', async () => {
  await release({ indexes: unique }, '--stable 1s --supersedes 6')
  await release({ indexes, stored: 'rank: z.int().default(7)' })
  for (const call of ['put d {"title":"Last"}', 'put 0x {"title":"Old"}']) await instar(`call ${call}`)
  await instar('revert --probation 0s --stable 1s --yes')
  await peer.until('commits the revert', ({ floor }) => floor === 9)
  expect(await instar('call list')).toContain("[ 'Old', 'New', 'Last' ]")
  expect(await instar('call find Old')).toContain("'a'")
  expect(await readSetAside(8)).toMatch(/0x[^]*rank/)
})

test('a required field needs an upgrade, which is a migration, and runs only once', async () => {
  await writeClass({ indexes: unique })
  await copyFile(join(home, 'app.ts'), join(home, 'old.ts'))
  const refusal = await release({ indexes: unique, stored: 'rank: z.int()' }, undefined, false)
  expect(refusal).toContain('collections.tasks.rank is new and required')
  await writeFile(
    join(home, 'rank.ts'),
    `import { change, defineUpgrade } from '@instar/simulator-runtime'
    import from, * as Old from './old.ts'
    import to, * as New from './app.ts'
    const changes = [change(Old.collections.tasks.value, New.collections.tasks.value, { added: { rank: 1 } })]
    export default defineUpgrade({ from, to, changes, loses: { list: 'it also shows the rank' } })`
  )
  const line = 'release rank.ts --probation 0s --stable 1s --yes --no-check'
  expect(await instar(line)).toMatch(/In the stored tasks:\n +\+ field rank, which is 1 in old values/)
  expect(await instar('call list')).toContain("[ 'Old,1', 'New,1', 'Last,1' ]")
  expect(await instar(`${line} --dry-run`)).toContain('have already run this upgrade')
})
