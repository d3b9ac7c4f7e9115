import { join } from 'node:path'
import { instarVersion, messageOf } from '@instar/core'
import { expect, test } from 'vitest'
import { createHome, refusedReleases, releases, run, vectors } from './home.js'
import { clone, Installation } from './installation.js'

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

const isRefused = refusedReleases.includes(release)
const relation = isRefused ? "refuse each other's data" : 'share a network, and replace each other in both directions'

test(`the last release and this build ${relation}`, async () => {
  const home = await createHome()
  const last = new Installation(process.env['INSTAR_LAST_RELEASE'] ?? (await buildLastRelease(home)), home)
  const current = new Installation(clone, home)
  await (isRefused ? expectRefusals : expectOneNetwork)(last, current)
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
