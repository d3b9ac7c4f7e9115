import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import type { Suite } from '../suite.js'
import {
  createTrustNetwork,
  forge,
  forgeLarge,
  judge,
  metadataKinds,
  type DocumentKind,
  type TrustNetwork
} from './trust-network.js'

const runsDefault = 15
const durationMs = { full: 100, quick: 20 }
/** Number of unmeasured warm-up runs, which let V8 optimize the code. */
const warmUps = 2
/** The version counts at which the benchmark reports the size of the trust documents. */
const sizes = [10, 100, 1_000]
/** Number of versions in the network that is used to measure how long verification takes. */
const judgedAt = 100
const units = { time: 'µs', cpu: 'µs' } as const

interface Subject {
  readonly name: string
  readonly network: TrustNetwork
  readonly document: Uint8Array
  /** The expected verdict. A different verdict means that the benchmark is measuring the wrong code path. */
  readonly verdict: string
}

/**
 * Measures how long it takes to verify one trust document, and the size of all documents. It runs in one process, without network and disk.
 */
export const trustSuite: Suite = {
  name: 'trust',
  summary: 'the cost of verifying a new, known or forged trust document, and the size of all documents',
  async run(context) {
    const { runs, quick, only, signal, report, progress } = context
    for (const versions of sizes) {
      signal.throwIfAborted()
      const name = `metadata at ${versions} versions`
      if (only?.test(name) === false) continue
      progress(name)
      for (const [metric, value] of Object.entries(weigh(await createTrustNetwork(versions)))) {
        report({ suite: 'trust', case: name, metric, unit: 'B', value, baseline: null, ratio: null })
      }
    }
    const rounds = runs ?? (quick ? 3 : runsDefault)
    const lastingMs = quick ? durationMs.quick : durationMs.full
    const samples = await measureCases(context, {
      subjects: await createSubjects(),
      rounds,
      warmUps,
      measure: subject => measure(subject, lastingMs)
    })
    compare({ suite: 'trust', samples, units }).forEach(report)
  }
}

function weigh({ documents, descriptorBytes }: TrustNetwork): Readonly<Record<string, number>> {
  const metadata = metadataKinds.map(kind => [kind, documents[kind].byteLength] as const)
  const sum = metadata.reduce((all, [, bytes]) => all + bytes, 0)
  return { ...Object.fromEntries(metadata), 'in sum': sum, descriptors: descriptorBytes }
}

async function createSubjects(): Promise<readonly Subject[]> {
  const network = await createTrustNetwork(judgedAt)
  const kinds: readonly DocumentKind[] = [...metadataKinds, 'descriptor']
  return [
    ...kinds.flatMap(kind => subjectsOf(network, kind)),
    ...[64, 256].map(size => ({
      name: `targets, forged, ${size} KiB`,
      network,
      document: forgeLarge(network.documents.targets, size * 1024),
      verdict: 'BadSignature'
    })),
    {
      name: 'admission, forged, 64 KiB',
      network,
      document: forgeLarge(network.documents.admission, 64 * 1024),
      verdict: 'BadSignature'
    }
  ]
}

function subjectsOf(network: TrustNetwork, kind: DocumentKind): readonly Subject[] {
  const { documents, next } = network
  const known = { name: `${kind}, known`, network, document: documents[kind], verdict: 'Known' }
  // A descriptor has no signature of its own. Peers accept a descriptor only if a trusted `targets` document lists its hash.
  if (kind === 'descriptor') {
    return [known, { name: `${kind}, not named by targets`, network, document: next[kind], verdict: 'NeedsNewerTrust' }]
  }
  return [
    { name: `${kind}, accepted`, network, document: next[kind], verdict: 'accept' },
    known,
    { name: `${kind}, forged`, network, document: forge(next[kind]), verdict: 'BadSignature' }
  ]
}

/** Verifies the same document repeatedly. The trust state never changes, so every iteration does the same work. */
function measure({ name, network: { state }, document, verdict }: Subject, lastingMs: number) {
  const found = judge(state, document)
  if (found !== verdict) throw new Error(`${name}: the verdict is ${found}, not ${verdict}`)
  const usedBefore = process.cpuUsage()
  const before = performance.now()
  let count = 0
  let elapsedMs = 0
  while (elapsedMs < lastingMs) {
    for (let i = 0; i < 10; i++) judge(state, document)
    count += 10
    elapsedMs = performance.now() - before
  }
  const { user, system } = process.cpuUsage(usedBefore)
  return { time: (elapsedMs * 1000) / count, cpu: (user + system) / count }
}
