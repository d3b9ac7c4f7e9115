import { readFile, rm, writeFile } from 'node:fs/promises'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { AuthorWorkspace, fetchJson } from '../fixtures/releases.js'
import { declareMachineFaultTests, TestMachine } from './machine.js'

const timeout = 300_000

declareMachineFaultTests('long')

test.for([
  ['an adopted folder', {}],
  ['a folder inside the peer', { adopts: false }]
] as const)('an ordinary day raises no alarm about %s', { timeout }, async ([, setting]) => {
  const machine = await TestMachine.create(setting)
  const { peer, author } = machine
  const restart = async (total: number): Promise<void> => {
    await machine.start()
    await machine.expectServing(1, total)
    await fetchJson(peer, '/add', {})
  }
  await fetchJson(peer, '/add', {})
  await author.succeed('peer backup backup.tar.gz')
  await peer.kill()
  await restart(1)

  await fetchJson(peer, '/clean', {})
  await peer.kill()
  // In a sandbox, a program cannot delete the folder itself.
  machine.sandbox = 'sandbox=false'
  await restart(0)

  await fetchJson(peer, '/recreate', {})
  machine.sandbox = 'sandbox='
  await peer.stop()
  await restart(0)

  // The operator moves everything to a new disk, with a first copy while the peer still runs.
  const folders = ['peer-1', 'data']
  for (const name of folders) machine.copy(name, `${name}.new`)
  await peer.stop()
  for (const name of folders) {
    machine.copy(name, `${name}.new`)
    await rm(author.path(name), { recursive: true })
    machine.copy(`${name}.new`, name)
  }
  await restart(1)

  await peer.stop()
  await author.succeed('peer restore backup.tar.gz --yes')
  await restart(1)

  await peer.stop()
  await author.succeed('peer reset --yes')
  await restart(0)
})

test('a release that alone does not start after a restart is rolled back', { timeout }, async () => {
  const machine = await TestMachine.create({ readyMs: 15_000 })
  await machine.release('eager', each => each.phase === 'trial')
  await machine.peer.stop()
  await writeFile(machine.author.path('data/breaks-2'), '')
  await machine.start()
  await machine.peer.until('rolls back', ({ running }) => running.version === 1)
  expect(await fetchJson(machine.peer, '/')).toEqual({ version: 1, total: 0 })
})

test('a build waits for a module that loads slowly, as on a busy machine', { timeout }, async () => {
  const stall = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 11_000)'
  const author = await AuthorWorkspace.with({
    'slow.ts': `${await readFile(fixtureModule('counter'), 'utf8')}\n${stall}`
  })
  await author.succeed('network create --no-passphrase --class slow.ts')
})

test('a long poll that a switch interrupts gets its answer from the new release', { timeout }, async () => {
  const machine = await TestMachine.create({})
  const answer = fetchJson(machine.peer, '/poll')
  await machine.release('eager', each => each.phase === 'trial')
  expect(await answer).toEqual({ version: 2, total: 0 })
})
