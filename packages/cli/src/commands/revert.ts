import { mkdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  classesAt,
  entryOf,
  InstarError,
  isRevertible,
  layoutOf,
  occupiesLimit,
  type VersionLog,
  plural,
  shortPeer
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { buildSchedule } from '../authoring/build-schedule.js'
import { buildUpgrade, type NetworkView } from '../authoring/build-upgrade.js'
import { lowestStartOf, versionsAbove } from '../authoring/superseding.js'
import { readNetwork } from '../authoring/write-upgrade.js'
import type { Command } from '../command.js'
import { CheckFailed, SignaturesNeeded } from '../exit-code.js'
import type { Io } from '../io.js'
import { addReleaseOptions, type ReleaseOptions } from '../options/upgrade.js'
import { releaseUpgrade, type OpenedOptions } from '../signing/release-upgrade.js'
import { signAndPublish, type MakeProposal } from '../signing/sign-and-publish.js'
import { withKeystore } from '../trust/keystore.js'
import {
  admittedPeersOf,
  badVersionsOf,
  haltOf,
  isRollingBack,
  livePeersOf,
  type PeerProgress,
  pollStatus
} from '../trust/roll-out.js'

type Options = OpenedOptions & { readonly reason: string }

export function addRevert(program: Command): void {
  const command = program
    .command('revert')
    .description(
      "Halts the newest release, so that peers on trial roll back. If a peer has committed the release, the command also publishes the previous code as a repair, and follows its roll-out. It takes that code from your peer, so you need no old source. If the release has changed the layout of the state, committed peers go back by its reverse transform or its twin. Without either, they stay as they are, and the command says what to write. A program's layout counts as changed unless it was released with --back exact."
    )
    .option('--reason <text>', 'your reason, shown to all operators', 'reverted by its authors')
  addReleaseOptions(command)
    .examples('instar revert --keys ./keys', 'instar revert --reason "loses orders" --schedule eager --yes')
    .run(async (io, options: ReleaseOptions & Pick<Options, 'reason'>) => revert(await withKeystore(options, io), io))
}

async function revert(options: Options, io: Io): Promise<void> {
  const { log, status } = await readNetwork(options, io)
  const version = log.length
  if (version === 1 || entryOf(log, version).descriptor.reverts)
    throw new InstarError(
      'BadInput',
      `There is nothing to revert, because version ${version} is ${version === 1 ? 'the first version' : 'already a revert'}: publish other code with instar release.`
    )
  const lowest = lowestStartOf(log, badVersionsOf(log, status)[0]?.version ?? version)
  if (haltOf(status, version) === undefined) await halt(log, options, io)
  if (options.dryRun !== true) await awaitRollbacks(version, options, io)

  const view = await readNetwork(options, io)
  if (view.log.length !== version)
    throw new InstarError('ProposalOutdated', `Version ${view.log.length} was published meanwhile: see instar status.`)
  const good = classesAt(log, lowest)
  const kept = admittedPeersOf(view.status)
    .filter(each => !isRollingBack(each))
    .filter(
      ({ running, class: name }) =>
        running > lowest && running <= version && classesAt(log, running).get(name) !== good.get(name)
    )
  const [first] = kept
  if (first === undefined) {
    const words = `No known peer has committed version ${version}, so the halt is enough. The next release supersedes it.`
    io.result({ reverted: version, done: true }, () => words)
    return
  }
  if (kept.some(each => canGoBack(log, each, lowest))) return publishPrevious(view, lowest, options, io)
  const { peer, running } = first
  const error = `Version ${running} stays at ${plural(kept.length, 'peer')}, such as ${shortPeer(peer)}: its state may have another layout, and it has no reverse transform and no twin that is still served`
  const next = `Write an upgrade (defineUpgrade) from version ${running} to the old class, with a transform that converts the state back. Then run instar release <old code> --from ${running}=<upgrade>. If the old code reads the new state as it is, name the old code in --from too.`
  io.result(
    { reverted: version, done: false, peer, error, next },
    () => `No other peer will upgrade to version ${version}.`
  )
  throw new CheckFailed(`${error}. ${next}`)
}

async function halt(log: VersionLog, options: Options, io: Io): Promise<void> {
  const { orderFor, propose } = await import('@instar/signer')
  const { version, classes } = entryOf(log, log.length).descriptor
  // Only a future simulation object runs the release's code before the upgrade.
  const unload = classes.some(each => each.future !== undefined)
  const make: MakeProposal = async init => {
    const order = orderFor(init.trusted, { version, order: 'halt', reason: options.reason, unload, nowMs: init.nowMs })
    return propose('halt', { orders: [order] }, init)
  }
  if (options.dryRun !== true) await mkdir(resolve(io.cwd, options.out), { recursive: true })
  await signAndPublish(make, { ...options, out: join(options.out, 'halt.json'), wait: 0 }, io).catch(
    (thrown: unknown) => {
      if (thrown instanceof SignaturesNeeded) io.line('When the halt is published, run instar revert again.')
      throw thrown
    }
  )
}

/** Waits up to `--timeout` until each live peer has either committed the halted version or announced that it has stopped. */
async function awaitRollbacks(version: number, options: Options, io: Io): Promise<void> {
  const endMs = io.now() + options.timeout
  const isUndecided = (status: PeerStatus): boolean =>
    livePeersOf(status)
      .flatMap(each => each.versions)
      .some(each => each.version === version && occupiesLimit(each.phase))
  for await (const status of pollStatus(options, io)) if (!isUndecided(status) || io.now() > endMs) return
}

function canGoBack(log: VersionLog, { class: name, running, served }: PeerProgress, lowest: number): boolean {
  if (layoutOf(log, name, running) === layoutOf(log, name, lowest)) return true
  const upgrade = classesAt(log, running).get(name)
  return upgrade !== undefined && isRevertible(upgrade) && (upgrade.past !== 'twin' || served?.[0] !== running)
}

async function publishPrevious(view: NetworkView, lowest: number, options: Options, io: Io): Promise<void> {
  const { log, published } = view
  const changed = [...classesAt(log, lowest)].filter(([name, upgrade]) =>
    versionsAbove(log, lowest).some(version => classesAt(log, version).get(name) !== upgrade)
  )
  const built = await buildUpgrade({
    // The repair runs only on states with its own layout, so even a program rolls back exactly.
    back: 'exact',
    ...options,
    ...view,
    reverts: true,
    title: `Revert to version ${lowest}`,
    lowest,
    modules: await Promise.all(changed.map(([name]) => published.at(name, lowest))),
    schedule: await buildSchedule(options.schedule, io),
    nowMs: io.now()
  })
  const hints = (built.descriptor.withoutUpgradeFrom ?? []).flatMap(version =>
    [...classesAt(log, version).values()]
      .filter(each => isRevertible(each) && entryOf(log, version).descriptor.classes.includes(each))
      .map(
        ({ loses = 'the data that only this version can store.' }) =>
          `Going back from version ${version} LOSES: ${loses}`
      )
  )
  await releaseUpgrade({ ...built, hints }, view, options, io)
}
