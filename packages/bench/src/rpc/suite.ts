import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { compareWithOtherBuild, importFromClone, labelAsOtherBuild } from '../other-build.js'
import type { BenchmarkSuite } from '../suite.js'
import { rpcWorkloads, workloadMetricUnits, type RpcWorkload } from '../measurement/load.js'
import {
  directQueryCaseName,
  grpcCaseName,
  recordQueryCaseName,
  startSubjects,
  subjectPlans,
  unversionedCaseName,
  type RpcSubject,
  type StartedRpcSubjects
} from './start-subjects.js'

const runsDefault = 5
const durationMs = { full: 1_000, quick: 200 }
/** The number of unmeasured warm-up runs of each workload. They let the connections reach full speed. */
const warmUps = 1
/** The number of warm-up calls. V8 optimizes code after a number of calls, so a slow subject warms up longer: grpc-js takes about ten seconds. */
const callsUntilOptimized = { full: 60_000, quick: 5_000 }

/**
 * Compares calls to an Instar peer with calls over other protocols, and with calls through only some parts of Instar.
 * All connections are encrypted.
 */
export const rpcSuite: BenchmarkSuite = {
  name: 'rpc',
  summary: 'calls, compared with grpc-js, HTTP/2, a plain stream, and Instar without versions',
  async run(context) {
    const { runs, quick, only, against, signal, report, progress } = context
    const rounds = runs ?? (quick ? 3 : runsDefault)
    const lastingMs = quick ? durationMs.quick : durationMs.full
    const wanted = (load: RpcWorkload, name: string): boolean => only?.test(caseName(load, name)) ?? true
    const plans = subjectPlans.filter(({ name }) => rpcWorkloads.some(load => wanted(load, name)))
    const starting = [
      startSubjects(plans, signal, progress),
      against === undefined ? Promise.resolve(undefined) : startOtherBuild(against, plans, signal, progress)
    ] as const
    try {
      const [subjects, others] = await Promise.all(starting)
      for (const subject of [...subjects.all, ...(others?.all ?? [])]) {
        progress(`warming up ${subject.name}`)
        await warmUp(subject, quick ? callsUntilOptimized.quick : callsUntilOptimized.full)
      }
      for (const load of rpcWorkloads) {
        const wantedOf = (started?: StartedRpcSubjects) => started?.all.filter(({ name }) => wanted(load, name)) ?? []
        const caseOf = (subject: string): string => caseName(load, subject)
        // Do not apply the `--only` filter again. `wantedOf` has already applied it to the original names, before a suffix was added to the
        // names from the other build.
        const samples = await measureSelectedCases(
          { ...context, only: undefined },
          {
            subjects: [
              ...wantedOf(subjects),
              ...wantedOf(others).map(each => ({ ...each, name: labelAsOtherBuild(each.name) }))
            ],
            rounds,
            warmUps,
            caseOf,
            measure: subject => subject.drive(load, lastingMs)
          }
        )
        const units = selectMeasuredUnits(samples.values())
        const baselines =
          others === undefined
            ? [grpcCaseName, unversionedCaseName, directQueryCaseName, recordQueryCaseName]
            : [grpcCaseName]
        const compared = { suite: 'rpc', samples, units, baselines, caseOf }
        for (const each of [...compareWithBaselines(compared), ...compareWithOtherBuild(compared)]) report(each)
      }
    } finally {
      progress('stopping')
      // Ignore the benchmark subjects that failed to start, because they have already stopped themselves.
      await Promise.allSettled(starting.map(async each => (await each)?.stop()))
    }
  }
}

/** Starts the planned benchmark subjects that use Instar, and runs them with the code of another clone of Instar. */
async function startOtherBuild(
  clone: string,
  ...[plans, ...rest]: Parameters<typeof startSubjects>
): Promise<StartedRpcSubjects> {
  const other = await importFromClone<{ startSubjects: typeof startSubjects; subjectPlans: typeof subjectPlans }>(
    clone,
    'bench/dist/rpc/start-subjects.js'
  )
  const isWanted = (name: string): boolean => /instar/i.test(name) && plans.some(each => each.name === name)
  return other.startSubjects(
    other.subjectPlans.filter(({ name }) => isWanted(name)),
    ...rest
  )
}

async function warmUp(subject: RpcSubject, calls: number): Promise<void> {
  const load = { name: 'warm-up', bytes: 100, inFlight: 64 }
  const seconds = 0.5
  for (let made = 0; made < calls;) {
    const { throughput = Infinity } = await subject.drive(load, seconds * 1000)
    made += throughput * seconds
  }
}

/** Returns the units of all metrics that were measured. Some systems do not report `cpu`. */
function selectMeasuredUnits(
  samples: Iterable<ReadonlyArray<Readonly<Record<string, number>>>>
): Record<string, string> {
  const measured = [...samples].flat()
  return Object.fromEntries(
    Object.entries(workloadMetricUnits).filter(([metric]) => measured.every(each => metric in each))
  )
}

function caseName(load: RpcWorkload, subject: string): string {
  return `${load.name}: ${subject}`
}
