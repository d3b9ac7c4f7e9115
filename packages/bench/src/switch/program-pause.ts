import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as wait } from 'node:timers/promises'
import { unlessAborted } from '@instar/formats'
import { createTemporaryFolder } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'

const hourMs = 3_600_000

/** Compares the pause of a program's upgrade with a manual restart. The pause is the longest time between two successful responses. */
export async function measureProgramPauses(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const { quick, against, signal, report } = context
  const subjects = [{ name: 'restart by hand', build: undefined }, ...(await loadBuildsToCompare('upgrade', against))]
  const share = quick ? 0.05 : 1
  for (const [place, fill] of [
    [`${2 * share} GB in ${41_000 * share} files`, writeRandomFiles],
    [`${share} GB in SQLite`, writeRandomDatabase]
  ] as const) {
    const caseOf = (name: string): string => `program, ${place}: ${name}`
    const samples = await measureSelectedCases(context, {
      subjects,
      rounds,
      caseOf,
      async measure({ build }) {
        const data = createTemporaryFolder('instar-bench-')
        try {
          await fill(data, share)
          execFileSync('sync')
          return {
            pause: await (build === undefined
              ? measureManualRestartPause(data)
              : measureUpgradePause(build, data, signal))
          }
        } finally {
          await rm(data, { recursive: true, force: true })
        }
      }
    })
    const baselines = ['restart by hand', labelAsOtherBuild('upgrade')]
    compareWithBaselines({ suite: 'switch', samples, units: { pause: 'ms' }, baselines, caseOf }).forEach(report)
  }
}

/** Writes `folders` folders of random files into the folder `data`. `share` scales the amount: each folder contains `100 * share` files. */
export async function writeRandomFiles(data: string, share: number, folders = 410, bytes = 50_000): Promise<void> {
  for (let folder = 0; folder < folders; folder++) {
    await mkdir(`${data}/${folder}`)
    for (let file = 0; file < 100 * share; file++) await writeFile(`${data}/${folder}/${file}`, randomBytes(bytes))
  }
}

/** Writes an SQLite database of random data into the folder `data`. `share` is the size in gigabytes. */
export function writeRandomDatabase(data: string, share: number): void {
  const db = new DatabaseSync(join(data, 'rows.db'))
  db.exec(`CREATE TABLE rows AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${250_000 * share})
    SELECT randomblob(4000) AS value FROM n; PRAGMA journal_mode = WAL`)
  db.close()
}

async function measureManualRestartPause(data: string): Promise<number> {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  const start = () =>
    spawn(process.execPath, [join(import.meta.dirname, 'program/main.js'), data, String(port)], { stdio: 'ignore' })
  let program = start()
  const stop = async () => program.kill() && once(program, 'exit')
  return measureLongestOutageMs(`http://127.0.0.1:${port}`, async () => {
    await stop()
    program = start()
  }).finally(stop)
}

async function measureUpgradePause(build: InstarBuild, adopt: string, signal: AbortSignal): Promise<number> {
  const network = await build.createLocalNetwork({ classes: [fixturePath('busy-program')], adopt })
  try {
    const peer = network.addPeer('program')
    await peer.start({ words: ['--allow-programs', '--http', '0'] })
    await network.upgrade(peer, {
      modules: [fixturePath('busy-program-next')],
      schedule: 'manual',
      stable: '1h'
    })
    await unlessStopped(peer.until('has rehearsed', ({ versions }) => versions.at(-1)?.rehearsed !== undefined, hourMs))
    return await measureLongestOutageMs(peer.httpUrl, async () => {
      await peer.control.approve(2)
      await unlessStopped(peer.until('runs version 2', ({ running }) => running.version === 2, hourMs))
    })
  } finally {
    await network.stop()
  }

  function unlessStopped(work: Promise<unknown>): Promise<unknown> {
    return unlessAborted(work, signal, () => new Error('the benchmark was stopped'))
  }
}

/**
 * Calls the program continuously, from shortly before `event` until the first response after it. Returns the longest time between two
 * successful responses, in milliseconds.
 */
export async function measureLongestOutageMs(url: string, event: () => Promise<unknown>): Promise<number> {
  const ended = new AbortController()
  const happening = wait(3000)
    .then(event)
    .finally(() => ended.abort(performance.now()))
  // Avoid an unhandled rejection. The loop below awaits `happening`, and throws its error then.
  happening.catch(() => undefined)
  let longestMs = 0
  for (let lastMs = Infinity; ;) {
    await wait(1)
    const isLast = ended.signal.aborted
    if (isLast) await happening
    // A failed call is not an error. It only makes the measured outage longer.
    if (
      (await fetch(`${url}/touch`)
        .then(response => response.text())
        .catch(() => '')) === 'null'
    ) {
      longestMs = Math.max(longestMs, performance.now() - lastMs)
      lastMs = performance.now()
      if (isLast) return longestMs
    } else if (isLast && performance.now() - Number(ended.signal.reason) > 60_000)
      throw new Error('the program does not answer')
  }
}
