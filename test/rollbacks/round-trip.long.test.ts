// For a program, the peer tests whether a lossless rollback (`back: exact`) works. It runs the old version, the new
// version and the old version again on a copy of the files. If that test fails, a rollback restores a copy of the old state instead.

import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { shelfApi } from '../fixtures/shelf/program.js'

let network: LocalNetwork
let peer: LocalPeer
afterEach(() => network.stop())

const atVersion1 = { version: 1, deadlineMs: 60_000 }

async function start(module: string, words: readonly string[] = []): Promise<void> {
  network = await createLocalNetwork({ classes: [fixtureModule(`shelf/${module}`)] })
  peer = network.addPeer('one')
  await peer.start({ words })
}

/** Publishes version 2, and returns the result of the peer's test of upgrade and rollback. */
async function publish(module: string) {
  const modules = [fixtureModule(`shelf/${module}`)]
  await network.upgrade(peer, { modules, back: 'exact', schedule: 'manual', stable: '1h' })
  const { versions } = await peer.until('has rehearsed', status => status.versions.at(-1)?.rehearsed !== undefined)
  return versions.at(-1)?.rehearsed?.roundTrip
}

async function upgradeAndRollBack(duringTrial: () => Promise<unknown>): Promise<void> {
  await peer.control.approve(2)
  await peer.until('runs version 2', status => status.running.version === 2)
  await duringTrial()
  await peer.control.rollBack(2)
  await peer.until('runs version 1', status => status.running.version === 1)
}

const instar = async (...words: string[]) => (await runInstar([...words, '--data', peer.dataDirectory])).out

describe('a program', () => {
  const connect = async () => (await network.client()).object(shelfApi, peer.id, atVersion1)

  test.each([
    ['harmless', /^$/, ['a', 'b']],
    ['converting', /^read\({"name":"a"}\) was "first", and is "#2 first"/, ['a']],
    ['marking', /^version 1 does not start again after version 2: .*newer format/, ['a']],
    ['unrehearsed', /^the author does not allow a second instance/, ['a']]
  ])(
    'rolls back from the %s release to files that it can read, also after kill -9',
    async (release, failure, names) => {
      await start('program', ['--allow-programs'])
      const before = await connect()
      await before.put({ name: 'a', body: 'first' })
      expect((await publish(`program-${release}`))?.failures.join()).toMatch(failure)
      if (release === 'harmless') expect(await instar('peer', 'rehearse')).toMatch(/rolling back +exact/)
      await upgradeAndRollBack(async () => {
        await before.put({ name: 'b', body: 'second' })
        await peer.kill()
        await peer.start()
      })
      const after = await connect()
      expect((await after.list({})).texts.map(each => each.name)).toEqual(names)
      expect(await after.read({ name: 'a' })).toBe('first')
    }
  )

  test('says how it would roll back, and does not pass a round trip that had no data to compare', async () => {
    await start('program', ['--allow-programs'])
    const { failures = [] } = (await publish('program-converting')) ?? {}
    expect(failures).toEqual(['no query returned data that could be compared'])
    expect((await peer.control.status()).problems.join()).toContain(failures[0])
    expect((await peer.control.why()).versions.at(-1)?.back).toContain('SET ASIDE')
  })

  test('shows its output in the log and its stored limits in the status', async () => {
    await start('program', [
      '--allow-programs',
      '--set',
      'programLimits.memoryMiB=1536',
      '--set',
      'programLimits.cpus=2'
    ])
    await peer.stop()
    await peer.start({ words: ['--set', 'programLimits.cpus='] })
    const { run } = await (await connect()).list({})
    expect(await instar('log')).toMatch(new RegExp(`main [|] .*release first began run ${run}`))
    expect(await instar('status')).toMatch(
      /programs memory limit 1536 MiB NOT enforced \(.*cgroup.*\), no processor limit/
    )
  })
})
