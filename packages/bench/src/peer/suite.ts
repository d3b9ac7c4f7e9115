import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import { buildOf, ofOtherBuild, type Build } from '../other-build.js'
import type { Suite } from '../suite.js'
import { measureAfterReleases, measureBesideProgram } from './memory.js'
import { bareLibp2p, bareNode, lifeUnits, measureCommand, measurePeer, measureProgram } from './subjects.js'

type Sample = Readonly<Record<string, number>>
type Subject = readonly [name: string, measure: () => Sample | Promise<Sample>]

const baseline = 'bare Node'

export const peerSuite: Suite = {
  name: 'peer',
  summary: 'start, memory and idle cost of a peer, compared with bare libp2p and bare Node (Linux only)',
  async run(context) {
    const { runs, quick, against, signal, report } = context
    const own = await buildOf()
    const other = against === undefined ? undefined : await buildOf(against)
    const eachBuild = (name: string, measure: (build: Build) => Sample | Promise<Sample>): Subject[] => [
      [name, () => measure(own)],
      ...(other === undefined ? [] : [[ofOtherBuild(name), () => measure(other)] as const])
    ]

    async function measureGroup(group: string, units: Record<string, string>, rounds: number, all: readonly Subject[]) {
      const caseOf = (name: string): string => `${group}: ${name}`
      const samples = await measureCases(context, {
        subjects: all.map(([name, measure]) => ({ name, measure })),
        caseOf,
        rounds: runs ?? (quick ? 1 : rounds),
        measure: subject => subject.measure()
      })
      const baselines = [baseline, ...all.map(([name]) => ofOtherBuild(name))]
      compare({ suite: 'peer', samples, units, baselines, caseOf }).forEach(report)
    }

    // Wait 30 seconds before measuring. In that time after a start, V8 collects garbage a few times to shrink the heap, which must not
    // count as idle cost.
    const rest = { restMs: quick ? 1000 : 30_000, signal }
    await measureGroup('process', lifeUnits, 3, [
      [baseline, () => measureProgram(bareNode, rest)],
      ['bare libp2p', () => measureProgram(bareLibp2p, rest)],
      ...eachBuild('peer with its host', build => measurePeer(build, rest))
    ])
    // Wait more than a minute before measuring, because the host process of a program exits after one idle minute.
    const longRest = { restMs: quick ? 1000 : 70_000, signal }
    const besideProgram = eachBuild('beside a program', build => measureBesideProgram(build, longRest))
    const releases = quick ? 2 : 80
    const afterReleases = eachBuild(`after ${releases} releases`, build => measureAfterReleases(build, releases, rest))
    await measureGroup('memory', { memory: 'MB' }, 1, besideProgram)
    const growthUnits = { resident: 'MB', anonymous: 'MB', 'resident growth': '%', 'anonymous growth': '%' }
    await measureGroup('memory', growthUnits, 3, afterReleases)
    await measureGroup('command', { cpu: 'ms' }, 5, [
      [baseline, () => measureCommand(['--eval', '0'])],
      ...eachBuild('instar --help', build => measureCommand([build.instarPath, '--help']))
    ])
  }
}
