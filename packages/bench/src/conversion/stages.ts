import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { importFromClone, labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { NotesPeer, stageMetricUnits, type StageSample } from './notes-peer.js'

/** A sequence of stages. Each scenario has its own peer, so that its writes do not count in the disk use of another scenario. */
interface Scenario {
  readonly stages: readonly string[]
  readonly needsCollections?: boolean
  /** Returns one sample for each stage. */
  readonly run: (peer: NotesPeer) => Promise<readonly StageSample[]>
}

const scenarios: readonly Scenario[] = [
  {
    stages: ['upgrade', 'rollback', 'second upgrade', 'revert', 'all four stages'],
    async run(peer) {
      // The first trial must last until the rollback, and the second trial must end.
      const samples = [
        await peer.measureRelease('notes-renamed', '15s'),
        await peer.measureRollback(),
        await peer.measureResume(),
        await peer.measureRevert()
      ]
      return [...samples, samples.reduce(combineSamples)]
    }
  },
  {
    stages: ['rollback after writes'],
    async run(peer) {
      await peer.measureRelease('notes-renamed', '1h')
      await peer.writeInTrial()
      return [await peer.measureRollback()]
    }
  },
  {
    stages: ['rollback of a patch'],
    async run(peer) {
      await peer.measureRelease('notes-patch', '1h')
      return [await peer.measureRollback()]
    }
  },
  {
    stages: ['sweep', 'revert after the sweep'],
    needsCollections: true,
    async run(peer) {
      await peer.measureRelease('notes-renamed', '2s')
      return [await peer.measureSweep(), await peer.measureRevert()]
    }
  }
]

const subjectName = 'Instar'

/** Measures the stages of a renamed field's upgrade at a real peer. A scenario runs completely if `--only` selects one of its stages. */
export async function measureConversionStages(context: BenchmarkSuiteContext, entries: number): Promise<void> {
  const { only, against, signal, report } = context
  const toCase = (stage: string, name: string): string => `${entries} entries, ${stage}: ${name}`
  for (const { stages, needsCollections = false, run } of scenarios) {
    const subjects = []
    for (const subject of await loadBuildsToCompare(subjectName, against)) {
      const isSelected = stages.some(stage => only?.test(toCase(stage, subject.name)) ?? true)
      if (isSelected && (!needsCollections || (await hasCollections(subject.build)))) subjects.push(subject)
    }
    const runs = await measureSelectedCases(
      { ...context, only: undefined },
      {
        subjects,
        rounds: context.runs ?? 1,
        caseOf: name => toCase(stages.join(', '), name),
        measure: ({ build }) => NotesPeer.run({ build, entries, signal }, run)
      }
    )
    for (const [i, stage] of stages.entries())
      compareWithBaselines({
        suite: 'conversion',
        samples: new Map([...runs].map(([name, own]) => [name, own.map(samples => samples[i] as StageSample)])),
        units: stageMetricUnits,
        baselines: [labelAsOtherBuild(subjectName)],
        caseOf: name => toCase(stage, name)
      }).forEach(report)
  }
}

function combineSamples(a: StageSample, b: StageSample): StageSample {
  return {
    took: a.took + b.took,
    'longest call': Math.max(a['longest call'], b['longest call']),
    'peak disk': Math.max(a['peak disk'], b['peak disk'])
  }
}

async function hasCollections({ clone }: InstarBuild): Promise<boolean> {
  return 'collection' in (await importFromClone<object>(clone, 'simulator-runtime/dist/index.js'))
}
