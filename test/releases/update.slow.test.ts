import { once } from 'node:events'
import { createServer } from 'node:net'
import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import {
  fetchStatusByCli,
  laterRelease,
  listReleaseStarts,
  releaseUpdate,
  runInstarAtPeer,
  runSigningCommand,
  selfUpdateOptions,
  setFault,
  untilReleaseAndPhase
} from './updates.js'

test('a peer leaves an update that refuses local callers without a token, and a committed one that no longer starts, and takes the repair', async () => {
  const [next, repair] = [laterRelease(1), laterRelease(1, 1)]
  const blocker = createServer().listen(0, '127.0.0.1')
  await once(blocker, 'listening')
  const { port } = blocker.address() as { port: number }
  await once(blocker.close(), 'close')
  await createNetwork({ classes: [fixtureModule('counter')] })
  const words = [...selfUpdateOptions, '--http', `${port}`]
  const peer = (await network.startPeers(['a'], { words }))[0]!

  await setFault('candidate demands a token')
  await expect(releaseUpdate(peer, next)).rejects.toThrow('status 401 (a local caller without a token)')
  await untilReleaseAndPhase(
    peer,
    instarVersion,
    2,
    `rolledBack: its listener http://127.0.0.1:${port} failed the check`
  )
  expect(await runInstarAtPeer(peer, 'status')).toMatch(/^runs +v1 /m)
  expect(await runInstarAtPeer(peer, 'why')).toContain('It runs version 1;')
  expect(JSON.parse(await runInstarAtPeer(peer, 'status', '2', '--json'))).toMatchObject({ peers: [{ running: 1 }] })
  await setFault('')
  await runInstarAtPeer(peer, 'resume', '--local', '2')
  await untilReleaseAndPhase(peer, next, 2, 'committed')
  expect(await runInstarAtPeer(peer, 'status')).toMatch(/^runs +v2 /m)

  // A port that is taken says nothing about the release.
  await peer.stop()
  await once(blocker.listen(port, '127.0.0.1'), 'listening')
  await expect(peer.start().finally(() => blocker.close())).rejects.toThrow(`${port}`)
  await setFault('current crashes')
  await peer.start()
  expect((await listReleaseStarts(peer)).filter(each => each.startsWith('current'))).toHaveLength(3)
  expect(await fetchStatusByCli(peer)).toMatchObject({
    instar: instarVersion,
    problems: [expect.stringContaining('it was committed, but then failed to start twice')]
  })

  // The repair follows a halted version of the service, which the peer does not pass.
  await runSigningCommand(peer, 'release', fixtureModule('counter'), '--schedule', 'manual', '--no-wait')
  await runSigningCommand(peer, 'halt', '3')
  await releaseUpdate(peer, repair)
  await untilReleaseAndPhase(peer, repair, 4, 'committed')
}, 900_000)
