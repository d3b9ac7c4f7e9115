// These tests run chapters of docs/operating/runbooks.md with real peers. A thief has used stolen keys, and the commands of the chapter
// must repair the network.
import { describe, it } from 'vitest'
import { expectRecovered, runFastForwardAttack, runRunbookChapter, start } from './stolen-keys.js'

describe('a stolen key, even after its thief has used the highest version number,', () => {
  it('for the timestamp role is replaced', async () => {
    const peers = await start()
    const STOLEN = await runFastForwardAttack(peers, 'timestamp', ['online'])
    await runRunbookChapter(peers[1], 'A timestamp key is stolen', { STOLEN })
    await expectRecovered(peers, 'timestamp', STOLEN)
  })
})
