import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadInstarBuild, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuite } from '../suite.js'
import { measureMemoryAfterReleases, measurePeerMemoryExcludingProgram } from './memory.js'
import {
  bareLibp2pArgs,
  bareNodeArgs,
  measureNodeProcessCost,
  measureNodeScriptCpuTime,
  measurePeerProcessCost,
  processCostUnits
} from './subjects.js'

type Sample = Readonly<Record<string, number>>
type Subject = readonly [name: string, measure: () => Sample | Promise<Sample>]

const baseline = 'bare Node'

export const peerSuite: BenchmarkSuite = {
  name: 'peer',
  summary: 'start, memory and idle cost of a peer, compared with bare libp2p and bare Node (Linux only)',
  async run(context) {
    const { runs, quick, against, signal, report } = context
    const own = await loadInstarBuild()
    const other = against === undefined ? undefined : await loadInstarBuild(against)
    const eachBuild = (name: string, measure: (build: InstarBuild) => Sample | Promise<Sample>): Subject[] => [
      [name, () => measure(own)],
      ...(other === undefined ? [] : [[labelAsOtherBuild(name), () => measure(other)] as const])
    ]

    async function measureGroup(group: string, units: Record<string, string>, rounds: number, all: readonly Subject[]) {
      const caseOf = (name: string): string => `${group}: ${name}`
      const samples = await measureSelectedCases(context, {
        subjects: all.map(([name, measure]) => ({ name, measure })),
        caseOf,
        rounds: runs ?? (quick ? 1 : rounds),
        measure: subject => subject.measure()
      })
      const baselines = [baseline, ...all.map(([name]) => labelAsOtherBuild(name))]
      compareWithBaselines({ suite: 'peer', samples, units, baselines, caseOf }).forEach(report)
    }

    // Wait 30 seconds before measuring. In that time after a start, V8 collects garbage a few times to shrink the heap, which must not
    // count as idle cost.
    const rest = { restMs: quick ? 1000 : 30_000, signal }
    await measureGroup('process', processCostUnits, 3, [
      [baseline, () => measureNodeProcessCost(bareNodeArgs, rest)],
      ['bare libp2p', () => measureNodeProcessCost(bareLibp2pArgs, rest)],
      ...eachBuild('peer with its host', build => measurePeerProcessCost(build, rest))
    ])
    // Wait more than a minute before measuring, because the host process of a program exits after one idle minute.
    const longRest = { restMs: quick ? 1000 : 70_000, signal }
    const besideProgram = eachBuild('beside a program', build => measurePeerMemoryExcludingProgram(build, longRest))
    const releases = quick ? 2 : 80
    const afterReleases = eachBuild(`after ${releases} releases`, build =>
      measureMemoryAfterReleases(build, releases, rest)
    )
    await measureGroup('memory', { memory: 'MB' }, 1, besideProgram)
    const growthUnits = { resident: 'MB', anonymous: 'MB', 'resident growth': '%', 'anonymous growth': '%' }
    await measureGroup('memory', growthUnits, 3, afterReleases)
    await measureGroup('command', { cpu: 'ms' }, 5, [
      [baseline, () => measureNodeScriptCpuTime(['--eval', '0'])],
      ...eachBuild('instar --help', build => measureNodeScriptCpuTime([build.instarExecutablePath, '--help']))
    ])
  }
}
