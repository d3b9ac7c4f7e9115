import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import {
  fetchStatusByCli,
  laterRelease,
  listReleaseStarts,
  releaseUpdate,
  runInstarAtPeer,
  setFault,
  startPeersUnderLoad,
  untilReleaseAndPhase,
  updatePollOptions
} from './updates.js'

// One archive plays all candidates, because its delivery is the most expensive part.
test('one peer tries a bad update of Instar and returns by itself, and all peers take a good one', async () => {
  const next = laterRelease(1)
  const { peers, finish } = await startPeersUnderLoad('--set', 'timing.updateSilenceMs=20000')
  const [first, ...others] = peers
  // The label makes the publishing peer go first, so `instar release` must outlast its restarts.
  await first.stop()
  await first.start({ words: ['--label', 'goes=first'] })

  async function expectReturn(cause: string): Promise<void> {
    await untilReleaseAndPhase(first, instarVersion, 2, `rolledBack: ${cause}`)
    for (const peer of others) {
      await expect.poll(() => runInstarAtPeer(peer, 'status', '2'), updatePollOptions).toContain(cause)
      await untilReleaseAndPhase(peer, instarVersion, 2, 'the roll-out is paused')
      expect(await listReleaseStarts(peer)).toEqual([])
    }
  }
  async function retryWith(fault: string): Promise<void> {
    await setFault(fault)
    await runInstarAtPeer(first, 'resume', '--local', '2')
  }

  await setFault('candidate crashes')
  await expect(releaseUpdate(first, next, '--schedule', 'canary:goes=first and waves')).rejects.toThrow(
    /outside the sandbox[^]*Version 2 failed at peer .* crashed twice/
  )
  await expectReturn('it did not start, or crashed twice')
  expect(await listReleaseStarts(first)).toEqual([`rehearsal ${next}`, `candidate ${next}`, `candidate ${next}`])
  await retryWith('candidate hangs')
  await expectReturn('it hung')
  await retryWith('candidate is cut off')
  await expectReturn('it could not sync with another member')

  await retryWith('')
  for (const peer of peers) await untilReleaseAndPhase(peer, next, 2, 'committed')
  for (const peer of peers) {
    await peer.stop()
    expect(peer.lastEnd?.code).toBe(0)
    await peer.start()
    expect(await fetchStatusByCli(peer)).toMatchObject({ instar: next })
  }
  await finish()
  await expect
    .poll(() => runInstarAtPeer(first, 'status', '2'), updatePollOptions)
    .toContain('is committed at all 3 peers')
}, 900_000)
