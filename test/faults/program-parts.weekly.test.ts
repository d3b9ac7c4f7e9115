// A part of a program's old state is missing when the peer wants to return to that state.

import { readdir, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import { isServing, phaseOf } from './recover.js'
import { createPeerFixture, setupLineCount } from './stage.js'

/** Moves the only snapshot of a part out of the peer. Returns a function that puts it back. */
async function takeAway({ dataDirectory }: LocalPeer, part: string): Promise<() => Promise<void>> {
  const [name] = await readdir(join(dataDirectory, part, 'files'))
  const [path, away] = [join(dataDirectory, part, 'files', name!), `${dataDirectory}.away`]
  await rename(path, away)
  return () => rename(away, path)
}

async function begin(from: 'trial' | 'committed') {
  const stage = await createPeerFixture({ module: 'ledger/program-2', stable: from === 'trial' ? '1h' : '0s', from })
  onTestFinished(() => stage.stop())
  return { ...stage, callers: await stage.reset() }
}

describe.each([
  ['the folder book', 'volumes/book'],
  ['the data folder', 'state']
])('without the snapshot of %s,', (name, part) => {
  const refusal = `the snapshot of ${name} is missing`

  it('a rollback refuses while the new release serves on, and works once the snapshot is back', async () => {
    const { peer, callers } = await begin('trial')
    const putBack = await takeAway(peer, part)
    const errors: unknown[] = []
    await peer.control.rollBack(2)
    const isOver = async () => (await peer.status()).problems.join().includes('has given up')
    while (!(await isOver())) await callers.add(peer, 2, { onError: error => errors.push(error) })
    expect((await peer.status()).problems.join()).toContain(refusal)
    expect(errors).toEqual([])
    await callers.check(peer, 'after the refusal')

    await putBack()
    await peer.control.resume(2)
    await peer.until('has rolled back', status => phaseOf(status) === 'rolledBack' && isServing(status))
    await callers.checkRolledBack(peer, setupLineCount, 'after the rollback')
  })

  it('the restore of an old state refuses', async () => {
    const { peer, callers } = await begin('committed')
    const restore = () => runInstar(['peer', 'restore', '1', '--yes', '--data', peer.dataDirectory])
    await peer.stop()
    const putBack = await takeAway(peer, part)
    expect((await restore()).err.replace(/\s+/g, ' ')).toContain(refusal)
    await peer.start()
    await callers.check(peer, 'after the refusal')

    await peer.stop()
    await putBack()
    expect(await restore()).toMatchObject({ code: 0 })
    await peer.start()
    await callers.checkRolledBack(peer, setupLineCount, 'after the restore')
  })
})

it('a revert to a snapshot refuses without the snapshot of a volume', async () => {
  const { peer, network, callers } = await begin('committed')
  await takeAway(peer, 'volumes/book')
  const places = [
    '--data',
    peer.dataDirectory,
    '--keys',
    network.keysDirectory,
    '--out',
    join(network.directory, 'revert')
  ]
  expect(await runInstar(['revert', '--on', 'snapshot', '--yes', '--no-wait', ...places])).toMatchObject({ code: 0 })
  await peer.until('knows the revert', ({ newest }) => newest === 3)
  await peer.control.approve(3)
  await peer.until('refuses', ({ problems }) =>
    /the snapshot of the folder book is missing.*given up/.test(problems.join())
  )
  await callers.check(peer, 'after the refusal')
})
