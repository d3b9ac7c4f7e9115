import { setTimeout as wait } from 'node:timers/promises'
import { unlessAborted } from '@instar/formats'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'

interface Subject {
  readonly name: string
  readonly build: InstarBuild
  /** The module of version 2. */
  readonly next: string
}

const caseOf = (name: string): string => `program without data, 3 s to start: ${name}`

/** Compares the pause of a program's upgrade with and without an overlap. */
export async function measureOverlapUpgradePause(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const { against, signal, report } = context
  const subjects: Subject[] = [
    ...(await loadBuildsToCompare('overlap', against)).map(each => ({ ...each, next: 'slow-program-overlap' })),
    ...(await loadBuildsToCompare('upgrade', against)).map(each => ({ ...each, next: 'slow-program-next' }))
  ]
  const samples = await measureSelectedCases(context, {
    subjects,
    rounds,
    caseOf,
    measure: each => measureUpgrade(each, signal)
  })
  const baselines = ['upgrade', labelAsOtherBuild('upgrade')]
  compareWithBaselines({
    suite: 'switch',
    samples,
    units: { pause: 'ms', failed: 'calls' },
    baselines,
    caseOf
  }).forEach(report)
}

async function measureUpgrade({ build, next }: Subject, signal: AbortSignal) {
  const network = await build.createLocalNetwork({ classes: [fixturePath('slow-program')] })
  try {
    const peer = network.addPeer('program')
    const until = (...goal: Parameters<typeof peer.until>) =>
      unlessAborted(peer.until(...goal), signal, () => new Error('the benchmark was stopped'))
    await peer.start({ words: ['--allow-programs', '--http', '0'] })
    await network.upgrade(peer, { modules: [fixturePath(next)], schedule: 'manual', stable: '1h' })
    await until('has rehearsed', ({ versions }) => versions.at(-1)?.rehearsed !== undefined)
    return await measureCallsDuringUpgrade(peer.httpUrl, () => peer.control.approve(2), signal)
  } finally {
    await network.stop()
  }
}

/**
 * Sends requests sequentially. They use POST, so the peer is not allowed to retry them. The measurement begins when the upgrade is
 * approved, and ends a second after the first response of release 2, so it includes the stop of release 1. `pause` is the longest time
 * between two responses.
 */
async function measureCallsDuringUpgrade(url: string, approve: () => Promise<unknown>, signal: AbortSignal) {
  const call = (): Promise<string | undefined> =>
    fetch(url, { method: 'POST', body: 'x' })
      .then(response => (response.ok ? response.text() : undefined))
      .catch(() => undefined)
  for (let warmUps = 0; warmUps < 200; warmUps++) await call()
  let [pause, failed, lastMs, endMs] = [0, 0, performance.now(), Infinity]
  const latestMs = lastMs + 60_000
  const calling = async (): Promise<void> => {
    while (lastMs < endMs) {
      signal.throwIfAborted()
      if (performance.now() > latestMs) throw new Error('release 2 does not answer')
      await wait(1)
      const release = await call()
      if (release === undefined) failed++
      else [pause, lastMs] = [Math.max(pause, performance.now() - lastMs), performance.now()]
      if (release === '2') endMs = Math.min(endMs, lastMs + 1000)
    }
  }
  await Promise.all([calling(), approve()])
  return { pause, failed }
}
