import { existsSync, mkdtempSync } from 'node:fs'
import { appendFile, cp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { instarVersion, messageOf } from '@instar/core'
import { afterAll, expect, test } from 'vitest'
import { freePort } from '../fixtures/free-port.js'
import { createHome, refusedReleases, releases, run, vectors } from './home.js'
import { clone, Installation } from './installation.js'
import { createNewerAuthor, novelPatch } from './newer-author.js'
import { archiveOf, laterRelease, optedIn } from './updates.js'

const release = releases.at(-1)!

/** A release is the commit that last wrote its vectors. Tags would not survive every copy of the repository. */
async function buildLastRelease(home: string): Promise<string> {
  const git = async (...words: string[]) => (await run('git', words, { cwd: clone })).stdout.trim()
  try {
    const commit = await git('log', '-1', '--format=%H', '--', join(vectors, release))
    if (commit === '') throw new Error('no commit has its vectors')
    // In a shallow clone, the oldest commit seems to have written every file.
    if ((await git('rev-parse', '--is-shallow-repository')) === 'true') throw new Error('the clone is shallow')
    await git('archive', '--prefix=last/', '--output', join(home, 'last.tar'), commit)
  } catch (cause) {
    const remedy =
      'run git fetch --unshallow, or set INSTAR_LAST_RELEASE to a folder in which that release is installed'
    throw new Error(`Cannot find Instar ${release} (${messageOf(cause).trim()}): ${remedy}.`, { cause })
  }
  await run('tar', ['-xf', 'last.tar'], { cwd: home })
  await run('npm', ['run', 'setup'], { cwd: join(home, 'last') })
  return join(home, 'last')
}

const buildFolder = mkdtempSync(join(tmpdir(), 'instar-last-'))
afterAll(() => rm(buildFolder, { recursive: true, force: true }))
let built: Promise<string> | undefined

async function installLast(home: string): Promise<Installation> {
  return new Installation(process.env['INSTAR_LAST_RELEASE'] ?? (await (built ??= buildLastRelease(buildFolder))), home)
}

const isRefused = refusedReleases.includes(release)
const relation = isRefused ? "refuse each other's data" : 'share a network, and replace each other in both directions'

test(`the last release and this build ${relation}`, async () => {
  const home = await createHome()
  const last = await installLast(home)
  const current = new Installation(clone, home)
  await (isRefused ? expectRefusals : expectOneNetwork)(last, current)
}, 1_200_000)

test('a peer of the last release joins and upgrades through a member without a service, and passes a peer that asks', async () => {
  const home = await createHome()
  const [last, current] = [await installLast(home), new Installation(clone, home)]
  await current.create('one', undefined, ['--set', 'policy.ask=true'])
  await current.launch('vendor', await current.run('one', 'ticket', '--keys', 'keys', '--class', 'none'))
  await current.until('vendor', 'has joined', ({ joined }) => joined)
  await last.start('old', await current.run('vendor', 'ticket', '--keys', 'keys'))
  await current.release('vendor', 2, undefined, 'waves')
  const { banned, problems, peerCounts } = await last.committed('old', 2)
  expect({ banned, problems, peerCounts }).toMatchObject({
    banned: undefined,
    problems: [],
    peerCounts: { admitted: 2 }
  })
  await current.until('one', 'still asks', ({ floor, versions }) => floor === 1 && versions.some(each => each.approval))
}, 1_200_000)

test('a peer of 0.2.0 learns nothing in a private network, and asks for an update', async () => {
  if (release !== '0.2.0') return
  const home = await createHome()
  const [last, current] = [await installLast(home), new Installation(clone, home)]
  await current.create('one', undefined, [], ['--private'])
  await last.launch('late', await current.run('one', 'ticket', '--keys', 'keys'))
  const status = await last.until('late', 'asks for an update', ({ problems }) =>
    /update Instar/i.test(problems.join())
  )
  expect(status).toMatchObject({ joined: false, peers: [] })
  expect((await current.until('one', 'runs', () => true)).peers).toEqual([])
}, 1_200_000)

test('a returning peer of the last release obeys halts and revocations, and updates itself, although it cannot read a version', async () => {
  // At the commit of a release, this build has the same number, so it is no update.
  if (release === instarVersion) return
  const home = await createHome()
  const [last, current] = [await installLast(home), new Installation(clone, home)]
  const sign = (...words: string[]) => current.run('one', ...words, '--keys', 'keys')
  const late = 'peer-1'
  await current.create('one')
  await current.start('two', await sign('ticket'))
  await last.start(late, await sign('ticket'), optedIn)
  const { peer: revoked } = await current.until('two', 'has joined', ({ joined }) => joined)
  await last.until(late, 'knows both members', ({ peerCounts }) => peerCounts.admitted === 2)
  await last.call(late, 'add', '7')
  await last.run(late, 'peer', 'stop')

  const quickly = ['--schedule', 'manual', '--stable', '30s', '--no-wait', '--yes', '--timeout', '3m']
  await sign('release', '--instar', await archiveOf(instarVersion), ...quickly)
  const author = await createNewerAuthor(home, 'one')
  await author.publish(novelPatch(laterRelease(1)))
  await sign('halt', '3', '--yes')
  await sign('member', 'revoke', revoked, '--yes')
  await author.extend('halt')
  await author.extend('admission')
  await sign('network', 'renew')

  /** Waits, across restarts, until the late peer runs a release and has a version in a phase. */
  const reaches = async (instar: string, version: number, phase: string) => {
    const look = () => last.until(late, 'answers', () => true)
    const versions = expect.arrayContaining([expect.objectContaining({ version, phase })]) as unknown
    await expect.poll(look, { timeout: 240_000, interval: 500 }).toMatchObject({ instar, versions })
  }
  await last.start(late)
  const obeying = await last.until(late, 'obeys', ({ trust }) => trust.fresh && trust.halts.length > 0)
  expect(obeying).toMatchObject({ instar: release, trust: { halts: [{ version: 3 }] } })
  expect(obeying.peers.filter(each => each.admitted).map(each => each.peer)).not.toContain(revoked)

  // The candidate syncs, and then leaves. The last release must still read all that it has stored.
  await last.run(late, 'peer', 'approve', '2')
  await reaches(instarVersion, 2, 'trial')
  await current.until(late, 'has a neighbour', ({ peerCounts }) => peerCounts.connected > 0)
  // This command makes the peer sync.
  await current.run(late, 'halt', '1', '--dry-run', '--keys', 'keys')
  await current.run(late, 'halt', '--local', '2', '--yes')
  await reaches(release, 2, 'rolledBack')

  await last.run(late, 'resume', '--local', '2')
  await reaches(instarVersion, 3, 'halted')
  expect(await last.call(late, 'total')).toBe(7)
  for (const peer of ['one', late]) expect(await current.run(peer, 'log')).not.toContain('banned')
}, 1_200_000)

test("this build and the last release take over each other's program, even during a trial", async () => {
  const home = await createHome()
  const [last, current] = [await installLast(home), new Installation(clone, home)]
  const port = await freePort()
  const example = join(clone, 'packages/examples/src/notes')
  for (const name of ['first', 'second']) await cp(join(example, 'v1'), join(home, name), { recursive: true })
  await appendFile(join(home, 'second/notes.mjs'), '// changed\n')
  async function notes(version?: number, text?: string): Promise<unknown> {
    const headers = { 'content-type': 'application/json', ...(version && { 'instar-version': `${version}` }) }
    const posted = text === undefined ? {} : { method: 'POST', body: JSON.stringify({ text }) }
    return (await fetch(`http://127.0.0.1:${port}/notes`, { headers, ...posted })).json()
  }
  const sign = (by: Installation, ...words: string[]) => by.run('one', ...words, '--keys', 'keys', '--yes')
  const onTrial = ['--schedule', 'eager', '--probation', '0s', '--stable', '1h', '--no-wait']
  const reaches = (by: Installation, version: number, phase: string) =>
    by.until('one', `has version ${version} ${phase}`, ({ versions }) =>
      versions.some(each => each.version === version && each.phase === phase)
    )
  const swap = (to: Installation) => to.run('one', 'peer', 'stop').then(() => to.start('one'))

  const create = [
    'network',
    'create',
    '--program',
    'first',
    '--volume',
    'media:folder',
    '--ready',
    '/healthz',
    '--no-passphrase'
  ]
  const command = ['--', '{node}', 'notes.mjs', '{data}/notes.db', '{port}']
  await last.run('one', ...create, '--keys', 'keys', ...command)
  await last.start('one', undefined, ['--http', `127.0.0.1:${port}`])
  await notes(1, 'milk')
  await sign(last, 'release', 'second', '--migrate', 'touch {media}/migrated', ...onTrial)
  await reaches(last, 2, 'trial')
  await notes(2, 'tea')

  // This build rolls back to the snapshots that the last release has taken.
  await swap(current)
  expect(await notes()).toMatchObject([{ text: 'milk' }, { text: 'tea' }])
  const migrated = join(home, 'one/volumes/media/data/migrated')
  expect(existsSync(migrated)).toBe(true)
  await sign(current, 'halt', '2')
  await current.until('one', 'runs version 1', ({ running }) => running.version === 1)
  expect([await notes(), existsSync(migrated)]).toMatchObject([[{ text: 'milk' }], false])

  // The last release serves the translators of a trial that this build has begun, and runs the reverse migration.
  await sign(current, 'release', join(example, 'v2.ts'), ...onTrial)
  await reaches(current, 3, 'trial')
  await notes(3, 'jam')
  await swap(last)
  const old = ['milk', 'jam'].map(text => ({ text, done: false }))
  expect([await notes(1), await notes(3)]).toMatchObject([old, [{ status: 'open' }, { status: 'open' }]])
  await sign(last, 'halt', '3')
  await last.until('one', 'runs version 1', ({ running }) => running.version === 1)
  expect(await notes(1)).toMatchObject(old)
}, 1_200_000)

/** Classes that only Instar 0.2.0 can build and run. */
const withFiles = `
import { readFileSync, writeFileSync } from 'node:fs'
import { defineClass, defineUpgrade } from '@instar/simulator-runtime'
import managed, { tally } from './tally.js'
const read = folder => Number(readFileSync(folder + '/total', 'utf8'))
const write = (folder, total) => (writeFileSync(folder + '/total', String(total)), total)
class Files {
  constructor(ctx) { this.ctx = ctx }
  add(amount) { return write(this.ctx.directory, this.total() + amount) }
  total() { return read(this.ctx.directory) }
}
const files = defineClass(tally, Files, { state: 'directory', initialize: folder => void write(folder, 0) })
const fromFiles = ({ oldDirectory, newState }) => newState.put('total', read(oldDirectory))
const toFiles = async ({ oldState, newDirectory }) => void write(newDirectory, (await oldState.get('total')) ?? 0)
export default `

test('only a peer that still needs a class with files refuses the update, and it pauses no other peer', async () => {
  if (release !== '0.2.0') return
  const home = await createHome()
  const [last, current] = [await installLast(home), new Installation(clone, home)]
  const [behind, ahead] = ['peer-1', 'peer-2']
  /** Waits, across restarts, until a peer runs a release and has a version in a phase. Returns the reason that it gives. */
  async function reaches(peer: string, instar: string, version: number, phase: string) {
    const look = () => last.until(peer, 'answers', () => true)
    const versions = expect.arrayContaining([expect.objectContaining({ version, phase })]) as unknown
    await expect.poll(look, { timeout: 240_000, interval: 1000 }).toMatchObject({ instar, versions })
    return (await look()).versions.find(each => each.version === version)?.reason
  }
  await last.create(behind, `${withFiles}files`, optedIn)
  await last.start(ahead, await last.run(behind, 'ticket', '--keys', 'keys'), optedIn)
  for (const peer of [behind, ahead]) await last.call(peer, 'add', '7')
  await last.release(
    ahead,
    2,
    `${withFiles}defineUpgrade({ from: tally, to: managed, transform: fromFiles })`,
    'manual'
  )
  await last.run(ahead, 'peer', 'approve', '2')
  await last.committed(ahead, 2)

  const refusal = /does not support a class with files of its own.*until this peer has committed version 2/
  const stored = () =>
    Promise.all(['release.json', 'journal', 'config.json'].map(name => readFile(join(home, behind, name))))
  await last.run(behind, 'peer', 'stop')
  const before = await stored()
  await expect(current.start(behind)).rejects.toThrow(refusal)
  expect(await stored()).toEqual(before)
  await last.start(behind)

  // The refusing peer is the canary, so a failure there would pause the other peer. An approval would let that peer pass a pause.
  const { peer: canary } = await last.until(behind, 'is connected', ({ peerCounts }) => peerCounts.connected === 1)
  const terms = ['--schedule', `canary:${canary}`, '--stable', '1s', '--no-wait', '--yes', '--timeout', '3m']
  await last.run(ahead, 'release', '--instar', await archiveOf(instarVersion), ...terms, '--keys', 'keys')
  expect(await reaches(behind, release, 3, 'failed')).toMatch(refusal)
  expect(await last.call(behind, 'add', '1')).toBe(8)
  await reaches(ahead, instarVersion, 3, 'committed')
  expect(await last.call(ahead, 'total')).toBe(7)

  await last.run(behind, 'peer', 'approve', '2')
  await last.committed(behind, 2)
  await last.run(behind, 'resume', '--local', '3')
  await reaches(behind, instarVersion, 3, 'committed')

  await expect(current.release(ahead, 5, `${withFiles}files`)).rejects.toThrow('run it as a program')
  await last.release(ahead, 4, `${withFiles}defineUpgrade({ from: tally, to: files, transform: toFiles })`)
  const { problems } = await current.until(behind, 'has a problem', status => status.problems.length > 0)
  expect(problems.join()).toMatch(/Version 4 cannot run here.*files of its own.*supersede the version/)
  expect(await last.call(behind, 'add', '1')).toBe(9)
}, 1_200_000)

async function expectRefusals(last: Installation, current: Installation): Promise<void> {
  await last.create('one')
  await last.release('one', 2)
  await last.committed('one', 2)
  await last.call('one', 'add', '7')
  await last.run('one', 'peer', 'backup', 'old.backup')
  const ticket = await last.run('one', 'ticket', '--keys', 'keys')
  await current.launch('two', ticket)
  await current.until('two', 'names the remedy', ({ problems }) => problems.join().includes('the network is older'))
  for (const peer of ['one', 'two']) await current.run(peer, 'peer', 'stop')

  await expect(last.start('two')).rejects.toThrow('update Instar')
  await expect(current.start('one')).rejects.toThrow('one has an older format')
  await expect(current.run('three', 'peer', 'restore', 'old.backup', '--yes')).rejects.toThrow(
    'old.backup has an older format'
  )
  await last.start('one')
  expect(await last.call('one', 'total')).toBe(7)
}

async function expectOneNetwork(last: Installation, current: Installation): Promise<void> {
  const runs = { one: last, two: current }
  let total = 0

  async function swap(peer: 'one' | 'two', to: Installation): Promise<void> {
    await to.run(peer, 'peer', 'stop')
    await to.start(peer)
    runs[peer] = to
    await to.until(peer, 'is connected again', ({ peerCounts }) => peerCounts.connected === 1)
  }

  async function expectBothAt(version: number): Promise<void> {
    total += version
    for (const [peer, instar] of Object.entries(runs)) {
      const other = peer === 'one' ? 'two' : 'one'
      await instar.committed(peer, version)
      const status = await instar.until(peer, 'hears the commit', ({ peers }) => peers[0]?.floor === version)
      const peers = [{ admitted: true, instar: runs[other] === last ? release : instarVersion }]
      expect(status).toMatchObject({ problems: [], peers })
      expect(await instar.call(peer, 'add', String(version), '--peer', other)).toBe(total)
      expect(await instar.run(peer, 'log')).not.toContain('banned')
    }
  }

  await last.create('one')
  await current.start('two', await last.run('one', 'ticket', '--keys', 'keys'))
  await last.release('one', 2)
  await expectBothAt(2)

  await swap('one', current)
  await swap('two', last)
  await last.release('two', 3)
  await expectBothAt(3)

  await current.release('one', 4)
  await expectBothAt(4)
}
