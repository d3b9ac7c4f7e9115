// After the commit of an upgrade, an operator can still restore an old state. These tests check which states can be restored, and which
// data are lost (§8).

import { readFile, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, describe, expect, test } from 'vitest'
import { namedCounter } from '../fixtures/counter-by-name.js'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(() => network.stop())

async function instar(...words: readonly string[]): Promise<string> {
  const { code, out, err } = await runInstar(words)
  expect(code, `${words.join(' ')}: ${err}${out}`).toBe(0)
  return out
}

/** Creates new clients. Each restart changes the peer's port, so clients need a new ticket. */
async function objectsAt({ id }: LocalPeer) {
  const client = await network.client()
  return {
    at1: client.object(counter, id, { version: 1, deadlineMs: 30_000 }),
    at2: client.object(namedCounter, id, { version: 2, deadlineMs: 30_000 })
  }
}

describe('peer restore', () => {
  test('restores the old state after the commit, says what is lost, and can be undone', async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
    const peer = network.addPeer('peer')
    await peer.start()
    const before = await objectsAt(peer)
    for (let i = 0; i < 3; i++) await before.at1.increment()
    await network.upgrade(peer, {
      modules: [fixtureModule('counter-by-name')],
      back: 'copy',
      stable: '0s',
      retireAfter: '1h'
    })
    await peer.until('has committed', ({ running, versions }) => {
      const phase = versions.find(each => each.version === 2)?.phase
      return running.version === 2 && phase === 'committed'
    })
    expect(await before.at2.increment()).toBe(4)

    const at = ['--data', peer.dataDirectory]
    await peer.stop()
    const look = await instar('peer', 'restore', ...at)
    expect(look).toMatch(/version 1, from .*\n.*has served since .* will be LOST/)
    const offered = JSON.parse(await instar('peer', 'restore', '1', '--dry-run', '--json', ...at)) as object
    expect(offered).toMatchObject({ running: 2, version: 1, restored: false })
    expect(await instar('peer', 'restore', '1', '--yes', ...at)).toContain('To undo the restore: instar peer restore 2')
    await peer.start()
    expect((await peer.status()).running.version).toBe(1)
    const { at1 } = await objectsAt(peer)
    expect(await at1.value()).toBe(3)
    expect(await at1.increment()).toBe(4)
    expect(await at1.increment()).toBe(5)
    // The restore also puts upgrades on hold. Otherwise, the peer would upgrade again automatically.
    await peer.until('waits, held', ({ versions }) => versions.some(each => /held|hold/.test(each.reason ?? '')))

    await peer.stop()
    await instar('peer', 'restore', '2', '--yes', ...at)
    await peer.start()
    const again = await objectsAt(peer)
    expect(await again.at2.value()).toBe(4)
    const audit = join(peer.dataDirectory, 'audit')
    const lines = await Promise.all((await readdir(audit)).map(name => readFile(join(audit, name), 'utf8')))
    expect(lines.join('').match(/"event":"restored"/g)).toHaveLength(2)
    expect(await instar('why', ...at)).toContain('The next version will wait: an operator has put it on hold')

    expect(await instar('peer', 'gc', ...at)).toMatch(
      /^There is nothing to delete\.\nKept:\n {2}2 bundles, .*\n {2}state of version 1, left at .*until/
    )
    await instar('peer', 'policy', 'old-states', '0s', '1GiB', ...at)
    const gone = /state of version 1, left at .*its data is set aside/
    expect(await instar('peer', 'gc', '--dry-run', ...at)).toMatch(gone)
    expect(await instar('peer', 'gc', ...at)).toMatch(gone)
    expect(await instar('peer', 'gc', ...at)).toMatch(/^There is nothing to delete\./)
    await expect.poll(() => instar('status', ...at), { timeout: 60_000 }).toContain('data of version 1 is kept in')
    expect(await again.at2.value()).toBe(4)
  })
})
