import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { createLocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { fixturePath } from '../fixture.js'
import { store } from '../fixtures/store.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import type { BenchmarkSuite } from '../suite.js'
import { fillStoreToSize } from '../switch/fill-store.js'

const runsDefault = 1
const versions = { full: 50, quick: 5 }
const stateBytes = 10 * 1024 * 1024
const deadlineMs = 60_000
const waitTimeoutMs = 3_600_000
/** The two kinds of upgrade that are measured. `as-it-is` keeps the state unchanged. `whole` pauses calls and builds a new state. */
const upgradeKinds = ['as-it-is', 'whole'] as const
type UpgradeKind = (typeof upgradeKinds)[number]
const units = { total: 's', 'per version': 'ms' } as const
type CatchUpSample = Record<keyof typeof units, number>

export const catchUpSuite: BenchmarkSuite = {
  name: 'catch-up',
  summary: 'the time that a peer with 10 MB of state needs to catch up on 50 missed versions',
  async run(context) {
    const { runs, quick, signal, report, progress } = context
    const count = quick ? versions.quick : versions.full
    const nameOf = (shape: UpgradeKind) =>
      `${count} versions, state ${shape === 'whole' ? 'rebuilt by each' : 'unchanged'}`
    const samples = await measureSelectedCases(context, {
      subjects: upgradeKinds.map(shape => ({ shape, name: nameOf(shape) })),
      rounds: runs ?? runsDefault,
      measure: ({ shape, name }) => measureCatchUp(count, shape, signal, text => progress(`${name}: ${text}`))
    })
    compareWithBaselines({ suite: 'catch-up', samples, units }).forEach(report)
  }
}

async function measureCatchUp(
  count: number,
  shape: UpgradeKind,
  signal: AbortSignal,
  progress: (text: string) => void
): Promise<CatchUpSample> {
  const network = await createLocalNetwork({ classes: [fixturePath('store')] })
  try {
    const timing = { introduceGraceMs: 0 }
    const [ahead, away] = (await network.startPeers(['ahead', 'away'], { timing })) as [LocalPeer, LocalPeer]
    await fillStoreToSize(
      (await network.client()).object(store, away.id, { version: 1, deadlineMs }),
      stateBytes,
      signal
    )
    await away.stop()
    // Approve the upgrades in advance. The only other member is stopped, and a peer that reaches no other member upgrades only with its
    // operator's approval.
    await ahead.control.changePolicy({ set: { approve: true } })
    const fixtures = join(network.directory, 'fixtures')
    await cp(dirname(fixturePath('store')), fixtures, { recursive: true })
    const last = count + 1
    for (let version = 2; version <= last; version++) {
      signal.throwIfAborted()
      progress(`publishing version ${version} of ${last}`)
      // Instar runs a transform again only if it comes in a file with another name.
      const module = join(fixtures, `version-${version}.js`)
      await cp(fixturePath(`store-${shape}`), module)
      const from = { [version - 1]: module }
      await network.upgrade(ahead, { modules: [module], from, probation: '0s', stable: '0s', retireAfter: '0s' })
      await ahead.until(`has committed version ${version}`, ({ floor }) => floor === version, waitTimeoutMs)
    }
    progress('starting the peer that was away')
    const startedMs = performance.now()
    await away.start()
    await away.until(`runs version ${last}`, ({ running }) => running.version === last, waitTimeoutMs)
    const ms = performance.now() - startedMs
    return { total: ms / 1000, 'per version': ms / count }
  } finally {
    await network.stop()
  }
}
