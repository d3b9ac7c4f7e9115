import { mkdir, mkdtemp, readdir, readFile, rename, rm } from 'node:fs/promises'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { ProgramPlan } from '@instar/formats'
import { pino } from 'pino'
import { expect, it, onTestFinished } from 'vitest'
import { Launcher } from '@instar/sandbox'
import { createLiveEnvironment } from '../../src/launch/environment.js'
import { createJobDatabases, ProgramRunner } from '../../src/processes/program-runner.js'
import { selectMigrationCommand } from '../../src/processes/migrations.js'
import { snapshotAndMigrate } from '../../src/switch/switch-steps.js'

const node = (code: string) => ['{node}', '-e', `const [, url, file] = process.argv; ${code}`, '{db}', '{file}']
const db = {
  kind: 'database' as const,
  save: node('fetch(url).then(each => each.text()).then(rows => fs.writeFileSync(file, rows))'),
  restore: node(`fetch(url, { method: 'PUT', body: fs.readFileSync(file) })`)
}
const { signal } = new AbortController()

/** Creates a runner, and a database server whose whole content is one text. */
async function setUp(use: 'own' | 'shared') {
  const database = { rows: 'old' }
  const server = createServer(
    (request, response) => void text(request).then(body => response.end((database.rows = body || database.rows)))
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const config = { 'database.db': `${use}:http://127.0.0.1:${(server.address() as AddressInfo).port}` }
  const folder = await mkdtemp(join(tmpdir(), 'instar-databases-'))
  const path = (name: string) => join(folder, name)
  for (const name of ['state/files/1', 'release']) await mkdir(path(name), { recursive: true })
  const runner = new ProgramRunner(
    createLiveEnvironment({
      launcher: new Launcher({ directory: path('commands'), log: pino({ level: 'silent' }) }),
      folderOf: async () => path('release'),
      stateDirectory: path('state'),
      databases: path('databases')
    })
  )
  onTestFinished(async () => {
    await runner.stop()
    server.close()
    await rm(folder, { recursive: true })
  })
  const jobOf = (version: number, options: Partial<ProgramPlan> = { volumes: { db } }) => {
    const run = node(`net.createServer().listen(process.env.PORT, '127.0.0.1')`)
    const program = { bundle: '', run, ready: 'port', config: [], ...options }
    const limits = { loadMs: 0, drainMs: 0, transformMs: 60_000, heapMiB: 0 }
    return runner.createJob({ version, program }, { limits, values: config, signal })
  }
  const start = (version: number, options?: Partial<ProgramPlan>) => runner.start(jobOf(version, options), `${version}`)
  const migrate = async (options?: Partial<ProgramPlan>) => {
    const job = jobOf(2, options)
    await runner.stop()
    await snapshotAndMigrate(
      runner,
      job,
      { from: '1', to: '2', isReverse: false },
      selectMigrationCommand(job, 'migrate')
    )
  }
  const rows = createJobDatabases(jobOf(1))!
  const aside = async () =>
    Promise.all((await readdir(path('databases/aside'))).map(name => readFile(path(`databases/aside/${name}`), 'utf8')))
  return { database, rows, runner, path, start, migrate, aside }
}

it('rolls back the first release that declares a database, can return, and deletes the rows of a deleted state', async () => {
  const { database, rows, path, start, migrate, aside } = await setUp('own')
  await start(1, {})
  await migrate()
  database.rows = 'new'
  await start(1, {})
  expect([database.rows, await aside()]).toEqual(['old', ['new']])
  await start(2)
  expect([database.rows, await aside()]).toEqual(['new', ['old', 'new']])
  await rows.dropUnused()
  expect(await readdir(path('databases/saved'))).toEqual(['1'])
  await rm(path('state/files/1'), { recursive: true })
  await rows.dropUnused()
  expect(await readdir(path('databases/saved'))).toEqual([])
})

it('sets the newer rows aside for a state that is older than the database (R26)', async () => {
  const { database, path, start, migrate, aside } = await setUp('own')
  await mkdir(path('state/files/0'))
  await start(1, {})
  await migrate()
  database.rows = 'new'
  await start(0, {})
  expect([database.rows, await aside()]).toEqual(['old', ['new']])
})

it('never restores a shared database', async () => {
  const { database, start, migrate } = await setUp('shared')
  await start(1)
  await migrate()
  database.rows = 'new'
  await start(1)
  expect(database.rows).toBe('new')
})

it('neither migrates nor restores while saving fails', async () => {
  const { database, start, migrate } = await setUp('own')
  await start(1)
  const writing = node(`fetch(url, { method: 'PUT', body: 'new' })`)
  for (const save of [['false'], ['ln', '-s', '/etc/passwd', '{file}']])
    await expect(migrate({ volumes: { db: { ...db, save } }, migrate: writing })).rejects.toThrow('could not be saved')
  expect(database.rows).toBe('old')
  await migrate({ volumes: { db }, migrate: writing })
  await expect(start(1, { volumes: { db: { ...db, save: ['false'] } } })).rejects.toThrow('could not be saved')
  expect(database.rows).toBe('new')
})

it("sets the present rows aside before the author's command restores a backup", async () => {
  const { database, rows, runner, path, start, aside } = await setUp('own')
  await start(1)
  await runner.stop()
  await rows.backUp(path('backup'))
  database.rows = 'later'
  await rm(path('databases'), { recursive: true })
  await rename(path('backup'), path('databases'))
  await start(1)
  expect([database.rows, await aside()]).toEqual(['old', ['later']])
})

it('runs `afterRestore` of a program without a database after a restore, until it has succeeded', async () => {
  const { runner, start, migrate } = await setUp('own')
  const failing = { afterRestore: ['false'] }
  await start(1, failing)
  await migrate(failing)
  for (let i = 0; i < 2; i++) await expect(start(1, failing)).rejects.toThrow('after a restore failed')
  await start(1, { afterRestore: ['true'] })
  await runner.stop()
  await start(1, failing)
})
