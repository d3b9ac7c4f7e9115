import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import benchClass from '../fixtures/bench-class.js'
import type { Suite } from '../suite.js'
import { chainOf, twin } from './versions.js'
import { hostUnits, BenchObject, type Calls, type HostSample } from './bench-object.js'

const runsDefault = 15
const hops = 8
/** Number of calls per run, chosen so that a run takes a few tens of milliseconds. */
const counts = { full: { echo: 10_000, write: 3_000 }, quick: { echo: 2_000, write: 600 } }

interface Subject {
  readonly name: string
  readonly object: 'chain' | 'twin'
  readonly method: Calls['method']
  readonly version: number
}

const query: Subject = { name: 'query', object: 'chain', method: 'echo', version: 1 }
const queryFar: Subject = { name: `query, ${hops} hops`, object: 'chain', method: 'echo', version: hops + 1 }
const command: Subject = { name: 'command', object: 'chain', method: 'write', version: 1 }
const commandFar: Subject = { name: `command, ${hops} hops`, object: 'chain', method: 'write', version: hops + 1 }
const subjects: readonly Subject[] = [
  query,
  { name: 'query, 1 hop', object: 'chain', method: 'echo', version: 2 },
  queryFar,
  command,
  { name: 'command, 1 hop', object: 'chain', method: 'write', version: 2 },
  commandFar,
  { name: 'command with a twin', object: 'twin', method: 'write', version: 1 },
  { name: 'command of a twin', object: 'twin', method: 'write', version: 2 }
]

export const hostSuite: Suite = {
  name: 'host',
  summary: 'the cost per call of a simulation object and of a twin, in one process',
  async run(context) {
    const { runs, quick, report } = context
    const rounds = runs ?? (quick ? 3 : runsDefault)
    const count = quick ? counts.quick : counts.full
    const objects: Record<Subject['object'], BenchObject> = {
      chain: await BenchObject.start([benchClass, ...chainOf(hops)]),
      twin: await BenchObject.start([benchClass, twin])
    }
    try {
      const samples = await measureCases(context, {
        subjects,
        rounds,
        warmUps: 1,
        measure: ({ object, method, version }) => objects[object].measure({ method, version, count: count[method] })
      })
      addHop(samples, 'one hop of a query', query.name, queryFar.name)
      addHop(samples, 'one hop of a command', command.name, commandFar.name)
      compare({ suite: 'host', samples, units: hostUnits, baselines: [command.name] }).forEach(report)
    } finally {
      await Promise.all(Object.values(objects).map(object => object.stop()))
    }
  }
}

/**
 * Computes the overhead of one simulation object in each run: (time of a call through all simulation objects − time of a direct call) /
 * number of simulation objects.
 */
function addHop(measured: Map<string, readonly HostSample[]>, name: string, near: string, far: string): void {
  const without = measured.get(near)
  const through = measured.get(far)
  if (without === undefined || through === undefined) return
  const perHop = through.map(({ time, cpu }, run) => ({
    time: (time - (without[run]?.time ?? NaN)) / hops,
    cpu: (cpu - (without[run]?.cpu ?? NaN)) / hops
  }))
  measured.set(name, perHop)
}
