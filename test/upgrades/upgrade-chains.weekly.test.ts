// Each kind of upgrade has its own tests. This test chains different kinds, with repairs, rollbacks and kills. After each step, every served
// version must show each acknowledged command exactly once.

import { cp, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { propertyRuns } from '../property-budget.js'
import { marks, newContractKinds, type Kind, type Shape } from '../fixtures/marks/marks.js'
import { fixtureModule } from '../fixtures/modules.js'

/** A repair supersedes the newest version. It names its kind of upgrade from that version, and from the version before. */
type Step =
  | 'upgrade'
  | 'commit'
  | 'back'
  | 'kill'
  | { readonly publish: Kind }
  | { readonly repair: readonly [Kind, Kind] }

/** A trial ends only when the test approves it. */
const options = { schedule: 'manual', health: 'min-calls:1000000,idle-commit:1h', retireAfter: '1h' } as const
const installed = fileURLToPath(new URL('../../node_modules/', import.meta.url))

const isOnTrial = ({ floor, running }: PeerStatus): boolean => floor < running.version
const pendingOf = ({ versions, running }: PeerStatus) =>
  versions.filter(({ version, phase }) => version > running.version && phase !== 'superseded')

/** One peer, and the versions that the test has published there. */
class Chain {
  readonly #shapes: Shape[] = [{ contract: 1, format: 1 }]
  readonly #repairs = new Set<number>()

  constructor(
    readonly folder: string,
    readonly network: LocalNetwork,
    readonly peer: LocalPeer
  ) {}

  shapeOf(version: number): Shape {
    return this.#shapes[version - 1]!
  }

  /** Takes a step if the peer's state allows it. */
  async take(step: Step): Promise<void> {
    const { peer } = this
    const status = await peer.status()
    const running = status.running.version
    const next = pendingOf(status)[0]?.version
    if (typeof step === 'object') return this.#publish('publish' in step ? [step.publish] : step.repair)
    if (step === 'kill') {
      await peer.kill()
      return peer.start()
    }
    if (step === 'commit' && isOnTrial(status)) {
      await peer.control.approve(running)
      await peer.until('commits', now => !isOnTrial(now))
    } else if (step === 'back' && isOnTrial(status)) {
      await this.#instar('halt', '--local', `${running}`, '--yes')
      await peer.until('rolls back', now => now.running.version < running)
    } else if (step === 'upgrade' && next !== undefined) {
      // Only a repair of the running version can start during its trial.
      if (!this.#repairs.has(next) || next !== running + 1) await this.take('commit')
      await this.#instar('resume', '--local', `${next}`)
      await peer.control.approve(next)
      await peer.until('upgrades', now => now.running.version >= next)
    }
  }

  /** Waits until the peer has loaded all versions that it can load. */
  settled(): Promise<PeerStatus> {
    const isAtRest = (phase: string) => phase === 'introduced' || phase === 'waiting'
    return this.peer.until('rests', status => {
      const blocked = pendingOf(status).find(({ phase }) => !isAtRest(phase))
      return (
        status.newest === this.#shapes.length &&
        status.served !== undefined &&
        (blocked === undefined || blocked.phase === 'rolledBack')
      )
    })
  }

  async #publish(kinds: readonly Kind[]): Promise<void> {
    const newest = this.#shapes.length
    const isRepair = kinds.length > 1
    if (isRepair && (newest === 1 || this.#repairs.has(newest))) return
    const [version, before] = [newest + 1, this.shapeOf(newest)]
    const compatible = kinds[0] === 'patch' || kinds[0] === 'transform'
    const after = {
      contract: compatible ? before.contract : version,
      format: kinds[0] === 'patch' ? before.format : version
    }
    const [module, fromOlder] = await Promise.all(
      kinds.map((kind, i) => {
        const args = [kind, this.shapeOf(newest - i), after].map(each => JSON.stringify(each)).join(', ')
        return writeModule(this.folder, `v${version}-from-${newest - i}`, `upgradeOf(${args})`)
      })
    )
    // One function creates all transforms, so each looks like a repetition unless `--from` names its version.
    const from = { [newest]: module!, ...(fromOlder !== undefined && { [newest - 1]: fromOlder }) }
    const repair = isRepair ? { supersedes: newest } : {}
    // The build would supersede a version that was rolled back, but these modules are written to follow it.
    for (const { version: failed, phase } of pendingOf(await this.peer.status()))
      if (phase === 'rolledBack' && !(isRepair && failed === newest)) await this.peer.control.resume(failed)
    await this.network.upgrade(this.peer, { modules: [module!], ...options, ...repair, from })
    this.#shapes.push(after)
    if (isRepair) this.#repairs.add(version)
  }

  async #instar(...words: string[]): Promise<void> {
    expect(await runInstar([...words, '--data', this.peer.dataDirectory])).toMatchObject({ code: 0 })
  }
}

async function writeModule(folder: string, name: string, call: string): Promise<string> {
  const path = join(folder, `${name}.ts`)
  // The name makes each bundle unique, even for two equal patches.
  await writeFile(
    path,
    `import * as marks from './marks.js'\nexport const name = '${name}'\nexport default marks.${call}\n`
  )
  return path
}

async function withChain(use: (chain: Chain) => Promise<void>): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-chain-'))
  await cp(fixtureModule('marks/marks'), join(folder, 'marks.ts'))
  await symlink(installed, join(folder, 'node_modules'))
  const network = await createLocalNetwork({
    classes: [await writeModule(folder, 'v1', 'classOf({ contract: 1, format: 1 })')]
  })
  try {
    const [peer] = (await network.startPeers(['peer'])) as [LocalPeer]
    await use(new Chain(folder, network, peer))
  } finally {
    await network.stop()
    await rm(folder, { recursive: true })
  }
}

function expectNothingLost(steps: readonly Step[]): Promise<void> {
  return withChain(async chain => {
    const { network, peer } = chain
    const acknowledged: Record<string, number> = {}
    for (const step of ['commit', ...steps] as const) {
      await chain.take(step)
      const { served, versions } = await chain.settled()
      const [low, high] = served!
      const client = await network.client()
      const objects = Array.from({ length: high - low + 1 }, (_, i) => low + i)
        .filter(version => !versions.some(each => each.version === version && each.phase === 'superseded'))
        .map(version => ({ version, object: client.object(marks(chain.shapeOf(version)), peer.id, { version }) }))
      for (const { object } of objects) {
        const id = Object.keys(acknowledged).length
        await object.mark(id)
        acknowledged[id] = 1
      }
      for (const { version, object } of objects)
        expect(Object.fromEntries(await object.all()), `version ${version} after ${JSON.stringify(step)}`).toEqual(
          acknowledged
        )
    }
  })
}

// Each chain starts dozens of processes, so only `.ci/long` runs them. packages/core/test/servable.test.ts covers the rules.
describe('no acknowledged command is lost', () => {
  test.each<[string, Step[]]>([
    ['if a twin follows a pending transform', [{ publish: 'transform' }, { publish: 'twin' }, 'upgrade', 'upgrade']],
    ['if a transform follows a twin', [{ publish: 'twin' }, 'upgrade', { publish: 'transform' }, 'upgrade']],
    ['if a past twin misses a trial', [{ publish: 'twin' }, 'upgrade', { publish: 'direct' }, 'upgrade', 'back']],
    [
      'if a rollback changes the module of a repair',
      [{ publish: 'direct' }, 'upgrade', { repair: ['direct', 'twin'] }, 'back', 'upgrade']
    ],
    [
      'if a version follows one that was rolled back',
      [{ publish: 'direct' }, 'upgrade', 'back', { publish: 'patch' }, 'upgrade']
    ]
  ])('%s', (_, steps) => expectNothingLost(steps))

  test('in random chains', { timeout: 3_600_000 }, async () => {
    const newContract = fc.constantFrom<Kind>(...newContractKinds, 'twin')
    const step = fc.oneof(
      { weight: 4, arbitrary: fc.constant<Step>('upgrade') },
      { weight: 3, arbitrary: fc.constantFrom<Step>('back', 'back', 'commit', 'kill') },
      { weight: 2, arbitrary: newContract.map(publish => ({ publish })) },
      { weight: 1, arbitrary: fc.constantFrom<Kind>('patch', 'transform').map(publish => ({ publish })) },
      { weight: 1, arbitrary: fc.tuple(newContract, newContract).map(repair => ({ repair })) }
    )
    const chains = fc.array(step, { minLength: 14, maxLength: 14 })
    await fc.assert(fc.property(chains, expectNothingLost), { numRuns: propertyRuns(1, 20), endOnFailure: true })
  })
})
