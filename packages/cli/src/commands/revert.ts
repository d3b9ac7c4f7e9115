import { mkdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  classesAt,
  entryOf,
  InstarError,
  isRevertible,
  isRevertibleToSnapshot,
  isSameJson,
  layoutOf,
  occupiesLimit,
  type VersionLog,
  plural,
  shortPeer,
  updateAt
} from '@instar/core'
import type { PeerStatus } from '@instar/node/control'
import { Option } from 'commander'
import { buildSchedule } from '../authoring/build-schedule.js'
import { buildUpgrade, type NetworkView } from '../authoring/build-upgrade.js'
import { lowestStartOf, versionsAbove, type StartModule } from '../authoring/superseding.js'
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
  pollStatus,
  serviceVersionAt
} from '../trust/roll-out.js'

/** The data on which the old release of a program can run, and what each choice means. */
const ways = {
  current: 'runs the old release on the current data, which it may refuse or misread',
  snapshot:
    'returns to the data from before the upgrade and sets all newer writes aside, at each peer whose operator approves'
}
type Way = keyof typeof ways

const passedUpdate = 'no peer rolls its data back across an update of Instar'

type Options = OpenedOptions & { readonly reason: string; readonly on?: Way }

export function addRevert(program: Command): void {
  const command = program
    .command('revert')
    .description(
      "Halts the service's newest release, so that peers on trial roll back. If a peer has committed the release, the command also publishes the previous code as a repair, and follows its roll-out. It takes that code from your peer, so you need no old source. If the release has changed the layout of the state, committed peers go back by its reverse transform or its twin. Without either, a program needs --on, and for a class the command says what to write. A program's layout counts as changed unless it was released with --back exact."
    )
    .option('--reason <text>', 'your reason, shown to all operators', 'reverted by its authors')
    .addOption(
      new Option(
        '--on <data>',
        `for a program that peers have committed: "current" ${ways.current}; "snapshot" ${ways.snapshot}`
      ).choices(Object.keys(ways))
    )
  addReleaseOptions(command)
    .examples(
      'instar revert --keys ./keys',
      'instar revert --on snapshot',
      'instar revert --reason "loses orders" --schedule eager --yes'
    )
    .run(async (io, options: ReleaseOptions & Pick<Options, 'reason' | 'on'>) =>
      revert(await withKeystore(options, io), io)
    )
}

async function revert(options: Options, io: Io): Promise<void> {
  const { log, status } = await readNetwork(options, io)
  const version = serviceVersionAt(log, log.length)
  if (version < log.length)
    io.line(
      `Version ${log.length} updates Instar, so this command looks at version ${version}. To stop the update instead, run instar halt ${log.length}.`
    )
  const { on } = options
  const lowest = version === 1 ? 1 : lowestStartOf(log, badVersionsOf(log, status)[0]?.version ?? version)
  // One way back can fail at a peer, and the authors then try the other.
  const isSecondTry =
    on !== undefined && admittedPeersOf(status).some(each => isBadCode(log, each.class, each.running, lowest))
  if (version === 1 || (entryOf(log, version).descriptor.reverts !== undefined && !isSecondTry))
    throw new InstarError(
      'BadInput',
      `There is nothing to revert, because version ${version} is ${version === 1 ? 'the first version' : 'already a revert'}: publish other code with instar release.`
    )
  if (on !== undefined) assertPossible(on, log, lowest, status)
  if (haltOf(status, version) === undefined) await halt(log, version, options, io)
  if (options.dryRun !== true) await awaitRollbacks(version, options, io)

  const view = await readNetwork(options, io)
  if (view.log.length !== log.length)
    throw new InstarError('ProposalOutdated', `Version ${view.log.length} was published meanwhile: see instar status.`)
  const kept = admittedPeersOf(view.status).filter(
    each => !isRollingBack(each) && isBadCode(log, each.class, each.running, lowest)
  )
  const [first] = kept
  if (first === undefined) {
    const words = `No known peer has committed version ${version}, so the halt is enough. The next release supersedes it.`
    io.result({ reverted: version, done: true }, () => words)
    return
  }
  if (on !== undefined || kept.some(each => canGoBack(log, each, lowest)))
    return publishPrevious(view, lowest, options, io)
  const { peer, running } = first
  const lacks =
    classesAt(log, running).get(first.class)?.program === undefined
      ? 'reverse transform and no twin that is still served'
      : 'reverse migration'
  const cause = updateAt(log, running) === undefined ? `it has no ${lacks}` : passedUpdate
  const error = `Version ${serviceVersionAt(log, running)} stays at ${plural(kept.length, 'peer')}, such as ${shortPeer(peer)}: its state may have another layout, and ${cause}`
  const offers = waysFrom(log, first.class, running, lowest).map(way => `instar revert --on ${way} ${ways[way]}.`)
  const next =
    offers.join(' ') ||
    `Write an upgrade (defineUpgrade) from version ${running} to the old class, with a transform that converts the state back. Then run instar release <old code> --from ${running}=<upgrade>. If the old code reads the new state as it is, name the old code in --from too.`
  io.result(
    { reverted: version, done: false, peer, error, next },
    () => `No other peer will upgrade to version ${version}.`
  )
  throw new CheckFailed(`${error}. ${next}`)
}

/** Whether a class has code at `version` that a revert to `lowest` must replace. An earlier revert has the old code already. */
function isBadCode(log: VersionLog, name: string, version: number, lowest: number): boolean {
  if (version <= lowest || version > log.length) return false
  const [good, now] = [lowest, version].map(each => classesAt(log, each).get(name))
  const isOldCode = isSameJson([now?.bundle, now?.program?.files], [good?.bundle, good?.program?.files])
  return now !== good && !(entryOf(log, serviceVersionAt(log, version)).descriptor.reverts !== undefined && isOldCode)
}

/** Returns the values of `--on` that work for the peers that run a class at `version`. */
function waysFrom(log: VersionLog, name: string, version: number, lowest: number): Way[] {
  const [good, now] = [lowest, version].map(each => classesAt(log, each).get(name))
  if (now?.program === undefined || !isBadCode(log, name, version, lowest)) return []
  const works = {
    current: good?.program !== undefined && good.contract === now.contract,
    snapshot: isRevertibleToSnapshot(now) && updateAt(log, version) === undefined
  }
  return (['current', 'snapshot'] as const).filter(way => works[way])
}

function assertPossible(on: Way, log: VersionLog, lowest: number, status: PeerStatus): void {
  if (
    on === 'snapshot' &&
    livePeersOf(status).some(({ running }) => running > lowest && updateAt(log, running) !== undefined)
  )
    throw new InstarError(
      'BadInput',
      `--on snapshot does not work, because ${passedUpdate}: run instar revert without --on.`
    )
  for (const version of versionsAbove(log, lowest))
    for (const name of classesAt(log, version).keys()) if (waysFrom(log, name, version, lowest).includes(on)) return
  const which =
    on === 'current'
      ? 'whose contract has not changed'
      : 'that is not replicated, and was not released with --back none'
  throw new InstarError('BadInput', `--on ${on} works only for a program ${which}: run instar revert without --on.`)
}

async function halt(log: VersionLog, version: number, options: Options, io: Io): Promise<void> {
  const { orderFor, propose } = await import('@instar/signer')
  const { classes } = entryOf(log, version).descriptor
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
  if (updateAt(log, running) !== undefined) return false
  const upgrade = classesAt(log, running).get(name)
  return upgrade !== undefined && isRevertible(upgrade) && (upgrade.past !== 'twin' || served?.[0] !== running)
}

/** Returns the code of version `lowest` for each class that has changed since, with the starts that `--on` adds or removes. */
async function previousModules(
  { log, published }: NetworkView,
  lowest: number,
  on: Way | undefined
): Promise<StartModule[]> {
  const modules: StartModule[] = []
  for (const [name, good] of classesAt(log, lowest)) {
    const changed = versionsAbove(log, lowest).filter(version => classesAt(log, version).get(name) !== good)
    if (changed.length === 0) continue
    const chosen = changed.filter(version => on !== undefined && waysFrom(log, name, version, lowest).includes(on))
    const module = { ...(await published.at(name, lowest)), notFrom: on === 'snapshot' ? chosen : [] }
    const reverted = changed.filter(version => !isBadCode(log, name, version, lowest))
    const starts = [lowest, ...reverted, ...(on === 'current' ? chosen : [])]
    modules.push(...starts.map(from => ({ ...module, from })))
  }
  return modules
}

async function publishPrevious(view: NetworkView, lowest: number, options: Options, io: Io): Promise<void> {
  const { log } = view
  const { on } = options
  const built = await buildUpgrade({
    // On a state with its own layout, even a program rolls back exactly. On newer data, it needs a snapshot.
    back: on === 'current' ? undefined : 'exact',
    ...options,
    ...view,
    reverts: on === 'snapshot' ? on : true,
    title: `Revert to version ${lowest}`,
    lowest,
    modules: await previousModules(view, lowest, on),
    schedule: await buildSchedule(options.schedule, io),
    nowMs: io.now()
  })
  const hints = (built.descriptor.withoutUpgradeFrom ?? []).flatMap(version =>
    [...classesAt(log, version).values()]
      .filter(each => isRevertible(each) && entryOf(log, version).descriptor.classes.includes(each))
      .filter(each => on !== 'snapshot' || !isRevertibleToSnapshot(each))
      .map(
        ({ loses = 'the data that only this version can store.' }) =>
          `Going back from version ${version} LOSES: ${loses}`
      )
  )
  if (on !== undefined)
    hints.push(
      `This revert ${ways[on]}${on === 'snapshot' ? ` with instar peer approve ${built.descriptor.version}` : ''}.`
    )
  await releaseUpgrade({ ...built, hints }, view, options, io)
}
