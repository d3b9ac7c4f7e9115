import { execFileSync } from 'node:child_process'
import { rmSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import { createTemporaryFolder, resolveTemporaryRoot } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { measureLongestOutageMs, writeRandomDatabase, writeRandomFiles } from './program-pause.js'

const units = {
  'cp -a': 'ms',
  'first release': 'ms',
  'later release': 'ms',
  'rollback pause': 'ms',
  'disk kept': 'MB',
  'disk needed': 'MB',
  'disk set aside': 'MB'
}

/**
 * Measures the time and disk space that a program's data adds to a release, including its rehearsal. It needs 12 GB, so it runs only with
 * `--only`.
 */
export async function measureReleaseTimeAndDisk(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const subjects = context.only === undefined ? [] : await loadBuildsToCompare('cost', context.against)
  const share = context.quick ? 0.05 : 1
  for (const [place, fill] of [
    [`${20_000 * share} files`, (data: string) => writeRandomFiles(data, share, 200, 100_000)],
    ['one file', (data: string) => writeRandomDatabase(data, 2 * share)]
  ] as const) {
    const caseOf = (name: string): string => `${name} of ${2 * share} GB in ${place}`
    const measure = async ({ build }: (typeof subjects)[number]) => {
      const [empty, full] = [
        await measureThreeReleases(build, data => writeRandomFiles(data, 0, 1)),
        await measureThreeReleases(build, fill)
      ]
      return { ...full, 'first release': full.firstMs - empty.firstMs, 'later release': full.laterMs - empty.laterMs }
    }
    const samples = await measureSelectedCases(context, { subjects, rounds, caseOf, measure })
    compareWithBaselines({ suite: 'switch', samples, units, baselines: [labelAsOtherBuild('cost')], caseOf }).forEach(
      context.report
    )
  }
}

/** Makes three releases, and rolls the last one back. Between the releases, requests change 1 % of the program's data files. */
async function measureThreeReleases(build: InstarBuild, fill: (data: string) => unknown) {
  const adopt = createTemporaryFolder('instar-bench-')
  await fill(adopt)
  const copied = await measureTimeAndDisk(() => execFileSync('cp', ['-a', adopt, `${adopt}.copy`]))
  rmSync(`${adopt}.copy`, { recursive: true })
  const network = await build.createLocalNetwork({ classes: [fixturePath('busy-program')], adopt })
  try {
    const peer = network.addPeer('program')
    await peer.start({ timing: { introduceGraceMs: 0 }, words: ['--allow-programs', '--http', '0'] })
    const runs = (version: number) => peer.until('runs it', ({ running }) => running.version === version, 600_000)
    const upgrade = async (version: number, stable: string) => {
      await peer.until('has committed', ({ floor, served }) => floor === version - 1 && served !== undefined)
      for (let i = 0; i < 200; i++) await (await fetch(`${peer.httpUrl}/touch`, { method: 'POST' })).text()
      const modules = [fixturePath(version % 2 === 0 ? 'busy-program-next' : 'busy-program')]
      return measureTimeAndDisk(() => network.upgrade(peer, { modules, stable }).then(() => runs(version)))
    }
    const [first, , later] = [await upgrade(2, '0s'), await upgrade(3, '0s'), await upgrade(4, '1h')]
    const pause = await measureLongestOutageMs(peer.httpUrl, () => peer.control.rollBack(4).then(() => runs(3)))
    await peer.until('has set the data aside', ({ setAside }) => setAside !== undefined)
    // `du` counts a hard-linked file only in the first folder that contains it. So the second figure is the extra space for the `aside`
    // folder, which holds the data that the rollback has set aside.
    const used = execFileSync('du', ['-s', '-B1000000', 'files', 'aside'], { cwd: join(peer.dataDirectory, 'state') })
    return {
      'cp -a': copied.ms,
      firstMs: first.ms,
      laterMs: later.ms,
      'rollback pause': pause,
      'disk kept': later.keptMB,
      'disk needed': later.peakMB,
      'disk set aside': Number(/\n(\d+)/.exec(String(used))?.[1])
    }
  } finally {
    await network.stop()
    rmSync(adopt, { recursive: true })
  }
}

/** Measures the duration of `work`, and its peak and final disk use. It reads the disk's free space, so no other program should write meanwhile. */
async function measureTimeAndDisk(work: () => unknown) {
  execFileSync('sync')
  const freeMB = (): number =>
    (statfsSync(resolveTemporaryRoot()).bavail * statfsSync(resolveTemporaryRoot()).bsize) / 1e6
  const [beforeMB, begunMs] = [freeMB(), performance.now()]
  let peakMB = 0
  const watch = setInterval(() => (peakMB = Math.max(peakMB, beforeMB - freeMB())), 20)
  await Promise.resolve(work()).finally(() => clearInterval(watch))
  const ms = performance.now() - begunMs
  execFileSync('sync')
  return { ms, peakMB, keptMB: beforeMB - freeMB() }
}
