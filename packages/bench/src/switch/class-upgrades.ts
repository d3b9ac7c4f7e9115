import { compareWithBaselines } from '../measurement/measurement.js'
import { measureInInterleavedRounds } from '../measurement/rounds.js'
import { median } from '../measurement/statistics.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { StorePeerUnderLoad, switchMetricUnits, type StateUpgradeKind, type SwitchSample } from './store-peer.js'

const megabytes = { full: [1, 100, 256, 1024], quick: [1, 16] }
const callRates = { full: [500, 5000, Infinity], quick: [500] }
const upgradeKinds: readonly StateUpgradeKind[] = ['whole', 'entries', 'twin', 'patch']
const events = ['nothing', 'introduction', 'building', 'upgrade', 'rolling back'] as const
type Event = (typeof events)[number]

/** One kind of upgrade in one build of Instar. */
interface Subject {
  readonly name: string
  readonly shape: StateUpgradeKind
  readonly build: InstarBuild
}

/** The size of the state, and the calls per second. */
interface Load {
  readonly bytes: number
  readonly pace: number
}

/**
 * The measurements that the `--only` option selects for one benchmark subject: which events of the upgrade to measure, and whether to
 * measure a restart.
 */
interface SelectedEvents {
  readonly events: ReadonlySet<Event>
  readonly restart: boolean
}

type Run = Partial<Record<Event, SwitchSample | undefined>> & { restartMs?: number }

/**
 * Measures the calls to a class during each stage of an upgrade, such as the switch or a rollback. It does so for each size of the state
 * and each kind of upgrade.
 */
export async function measureClassUpgrades(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const { quick, against } = context
  const subjects: Subject[] = []
  for (const shape of upgradeKinds)
    subjects.push(...(await loadBuildsToCompare(shape, against)).map(each => ({ ...each, shape })))
  for (const size of quick ? megabytes.quick : megabytes.full)
    for (const pace of quick ? callRates.quick : callRates.full)
      await measureLoad(context, rounds, subjects, { bytes: size * 2 ** 20, pace })
}

async function measureLoad(
  context: BenchmarkSuiteContext,
  rounds: number,
  all: readonly Subject[],
  load: Load
): Promise<void> {
  const { only, signal, report, progress } = context
  const loadLabel = `${load.bytes / 2 ** 20} MB, ${load.pace === Infinity ? 'flat out' : `${load.pace} calls/s`}`
  const caseOf = (event: Event, name: string): string => `${loadLabel}, ${event}: ${name}`
  const restartCase = `${loadLabel}: stop, then start`
  const subjects = all
    .map(subject => {
      const wanted = events.filter(event => only?.test(caseOf(event, subject.name)) ?? true)
      const restart = subject.name === subject.shape && (only?.test(restartCase) ?? true)
      return { ...subject, events: new Set(wanted), restart }
    })
    .filter(subject => subject.events.size > 0 || subject.restart)
  const runs = await measureInInterleavedRounds({
    subjects,
    rounds,
    async measure(subject, round) {
      progress(`${loadLabel}: ${subject.name}, run ${round + 1} of ${rounds}`)
      const peer = await StorePeerUnderLoad.start({ ...load, build: subject.build, signal })
      return runEvents(peer, subject, load).finally(() => peer.stop())
    }
  })
  for (const event of events) {
    const samples = new Map<string, readonly SwitchSample[]>()
    for (const [subject, own] of runs) {
      const found = subject.events.has(event) ? own.flatMap(run => run[event] ?? []) : []
      if (found.length > 0) samples.set(subject.name, found)
    }
    // Compare each case with two baselines. One is the upgrade kind `whole`, which pauses calls until the entire state is converted. The
    // other is the same case in the other build.
    for (const name of samples.keys())
      compareWithBaselines({
        suite: 'switch',
        samples,
        units: switchMetricUnits,
        baselines: ['whole', labelAsOtherBuild(name)]
      })
        .filter(figure => figure.case === name)
        .forEach(figure => report({ ...figure, case: caseOf(event, name) }))
  }
  const restarts = [...runs.values()].flat().flatMap(run => run.restartMs ?? [])
  if (restarts.length === 0) return
  const value = Math.round(median(restarts))
  report({ suite: 'switch', case: restartCase, metric: 'pause', unit: 'ms', value, baseline: null, ratio: null })
}

/** Takes a peer through an upgrade, but only as far as is needed to measure the selected events. */
async function runEvents(
  peer: StorePeerUnderLoad,
  { shape, events, restart }: Subject & SelectedEvents,
  { pace }: Load
): Promise<Run> {
  const run: Run = {}
  const wants = (...some: Event[]): boolean => restart || some.some(event => events.has(event))
  // The metric `kept` is the share of the call rate that remains during an upgrade. Without a fixed call rate, it needs a baseline: the
  // call rate while no upgrade runs.
  if (events.has('nothing') || pace === Infinity) run.nothing = await peer.measureBaseline()
  if (!wants('introduction', 'building', 'upgrade', 'rolling back')) return run
  const introduction = await peer.measureIntroduction(shape)
  run.introduction = introduction.whole
  run.building = introduction.building
  // The kinds of upgrade build the new state at different times. `twin` builds it when the peer begins to serve the new version, and
  // `entries` builds it just before the upgrade.
  if (wants('upgrade', 'rolling back') || (shape === 'entries' && wants('building'))) {
    const upgrade = await peer.measureUpgrade()
    run.upgrade = upgrade.whole
    run.building ??= upgrade.building
  }
  if (wants('rolling back')) run['rolling back'] = await peer.measureRollback()
  if (restart) run.restartMs = await peer.measureRestart()
  return run
}
