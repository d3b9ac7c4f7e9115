import { runInstar } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { killNow } from '../fixtures/processes.js'
import { adoptNotes, findChildPids } from './programs.js'

test('a joining peer adopts data, restarts its program, and rolls back to a copy if the new one keeps dying', async () => {
  const original = await adoptNotes()
  const [first] = await network.startPeers(['one'], { words: ['--allow-programs'] })
  const peer = network.addPeer('two')
  await peer.start({ words: ['--allow-programs', '--adopt', original] })
  await peer.until('serves version 1', status => status.served?.[0] === 1)
  await peer.kill()
  await peer.start()
  const list = async () => (await runInstar(['call', 'list', '--at-version', '1', '--data', peer.dataDirectory])).out
  const isServing = () => expect.poll(list, { timeout: 60_000 }).toContain('adopted')
  await isServing()
  const programs = await findChildPids(peer, 'notes.mjs')
  expect(programs).toHaveLength(1)
  killNow(programs)
  await isServing()

  await network.upgrade(first!, {
    modules: [exampleModule('notes/v2')],
    schedule: 'manual',
    stable: '1h',
    back: 'copy'
  })
  await peer.until('serves version 2', status => status.served?.[1] === 2)
  await peer.control.approve(2)
  await peer.until('runs version 2', status => status.running.version === 2)
  const afterKill = async () => {
    await isServing()
    const running = await findChildPids(peer, 'notes.mjs')
    const { versions, problems } = await peer.status()
    if (versions.at(-1)?.phase === 'trial') killNow(running)
    return problems.join()
  }
  await expect.poll(afterKill, { timeout: 60_000 }).toMatch(/rolled back.*program of version 2 ended/)
  await isServing()
})
