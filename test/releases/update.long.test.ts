import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import { laterRelease, releaseUpdate, runInstarAtPeer, startPeersUnderLoad, untilReleaseAndPhase } from './updates.js'

const next = laterRelease(1)
const timeout = 1_800_000

test(
  'a peer that is killed at each step of an update starts as one of the two releases, and goes on',
  { timeout },
  async () => {
    const { peers, finish } = await startPeersUnderLoad()
    const [a, b, c] = peers
    await b.stop()
    await c.stop()
    await releaseUpdate(a, next, '--schedule', 'manual', '--no-wait')
    await b.start()
    // A start fails if the fault strikes before the peer is ready.
    const startWith = (faults: string) => c.start({ faults }).catch(() => undefined)
    for (const moment of ['before:update', 'after:fetchBundle']) {
      await startWith(`kill-all:${moment}`)
      await c.ended()
    }
    await c.start()
    await untilReleaseAndPhase(c, instarVersion, 2, 'waiting')
    await c.stop()
    await startWith('kill-all:after:rehearseInstar')
    await runInstarAtPeer(c, 'peer', 'approve', '2').catch(() => undefined)
    await c.ended()
    await startWith('kill-all:before:restartInstar')
    await c.ended()
    expect(c.output.filter(line => line.includes('takes effect'))).toHaveLength(4)

    // A power cut ends the launcher too. This one comes between the two releases.
    const cutPowerAt = (words: string) => (line: string) => {
      if (line.includes(words)) process.kill(-c.pid!, 'SIGKILL')
    }
    await c.start({ ownGroup: true, onLine: cutPowerAt('"restarts":true') })
    await c.ended()
    for (const step of ['prove', 'commit']) {
      await startWith(`kill-all:before:${step}Instar`)
      if (step === 'commit') await runInstarAtPeer(c, 'resume', '--local', '2')
      await untilReleaseAndPhase(c, instarVersion, 2, 'crashed twice')
      expect(c.output.join()).toContain(`${step}Instar takes effect`)
      await c.stop()
    }
    // One crash is forgiven. This one races with the commit.
    await c.start({ ownGroup: true, faults: 'kill-hosts:after:commitInstar', onLine: cutPowerAt('takes effect') })
    await runInstarAtPeer(c, 'resume', '--local', '2')
    await c.ended()
    await c.start()
    await untilReleaseAndPhase(c, next, 2, 'committed')
    // The peer does not outlive its launcher.
    await c.kill()
    await c.start()
    await untilReleaseAndPhase(c, next, 2, 'committed')
    await finish()
  }
)
