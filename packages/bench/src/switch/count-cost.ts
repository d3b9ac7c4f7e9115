import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { createTemporaryFolder } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import { findDescendantByCommandLine, readCpuMsWithExitedChildren, readProcessTreeCpuMs } from '../processes/usage.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { measureLongestOutageMs } from './program-pause.js'

const units = { 'counter cpu': 'ms', 'peer cpu': 'ms', rehearsal: 'ms', 'predicted pause': 'ms', pause: 'ms' }
const waitMs = 600_000

/**
 * Measures a complete rehearsal, which counts the rows of an eight-column table twice, and then the pause of the switch. It runs only with
 * `--only`.
 */
export async function measureRowCountCost(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const subjects = context.only === undefined ? [] : await loadBuildsToCompare('count', context.against)
  for (const rows of [10, context.quick ? 50_000 : 1_000_000]) {
    const caseOf = (name: string): string => `${name} of ${rows} rows`
    const samples = await measureSelectedCases(context, {
      subjects,
      rounds,
      caseOf,
      measure: it => measureRehearsal(it.build, rows)
    })
    compareWithBaselines({ suite: 'switch', samples, units, baselines: [labelAsOtherBuild('count')], caseOf }).forEach(
      context.report
    )
  }
}

async function measureRehearsal(build: InstarBuild, rows: number) {
  const adopt = createTemporaryFolder('instar-bench-')
  const database = new DatabaseSync(join(adopt, 'rows.db'))
  database.exec(`CREATE TABLE rows AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ${rows})
    SELECT i, i % 100 AS owner, 'title ' || i AS title, i / 7.0 AS score, 'open' AS state, 0 AS flag, NULL AS note,
    randomblob(60) AS value FROM n; PRAGMA journal_mode = WAL`)
  database.close()
  const network = await build.createLocalNetwork({ classes: [fixturePath('busy-program')], adopt })
  try {
    const peer = network.addPeer('program')
    await peer.start({ words: ['--allow-programs', '--http', '0'] })
    await network.upgrade(peer, { modules: [fixturePath('busy-program-next')], schedule: 'manual', stable: '1h' })
    await peer.until('has rehearsed', ({ versions }) => versions.at(-1)?.rehearsed !== undefined, waitMs)
    const beforeMs = readCpuMsWithExitedChildren(peer.pid ?? 0)
    const rehearsing = peer.control.rehearse(2)
    const [{ elapsedMs, pauseMs, count }, counterMs] = await Promise.all([
      rehearsing,
      sampleCounterCpuMs(peer.pid ?? 0, rehearsing)
    ])
    const cpu = { 'counter cpu': counterMs, 'peer cpu': readCpuMsWithExitedChildren(peer.pid ?? 0) - beforeMs }
    // An older build of Instar does not count rows, so `count` may be missing.
    if (count !== undefined && (count.counted.rows !== rows || count.gaps.length > 0))
      throw new Error(`the count is incomplete: ${JSON.stringify(count)}`)
    const pause = await measureLongestOutageMs(peer.httpUrl, async () => {
      await peer.control.approve(2)
      await peer.until('runs version 2', ({ running }) => running.version === 2, waitMs)
    })
    return { ...cpu, rehearsal: elapsedMs, 'predicted pause': pauseMs, pause }
  } finally {
    await network.stop()
    rmSync(adopt, { recursive: true })
  }
}

/**
 * Returns the processor time of the peer's row-counting processes during `work`. The processes are sampled while they run, because the
 * processor time of an exited sandboxed process is not added to the peer's total.
 */
async function sampleCounterCpuMs(peer: number, work: Promise<unknown>): Promise<number> {
  const timesMs = new Map<number, number>()
  const timer = setInterval(() => {
    try {
      const pid = findDescendantByCommandLine(peer, 'counter.mjs')
      if (pid !== undefined) timesMs.set(pid, readProcessTreeCpuMs(pid) ?? timesMs.get(pid) ?? 0)
    } catch {
      // Ignore the error: a process has exited during the search.
    }
  }, 20)
  await work.finally(() => clearInterval(timer))
  return [...timesMs.values()].reduce((sum, each) => sum + each, 0)
}
