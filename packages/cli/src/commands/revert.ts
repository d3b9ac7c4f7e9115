import { mkdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import {
  findInstarUpdate,
  InstarError,
  isSwitchingOrOnTrial,
  revertHaltReasonPrefix,
  versionEntryOf,
  type VersionLog
} from '@instar/formats'
import type { PeerStatus } from '@instar/node/control'
import {
  describeVersionHalt,
  draftRevert,
  findRevertTarget,
  isReverted,
  listChannelsToRevert,
  listLiveServiceMembers,
  resolveChannelNames,
  revertDataChoiceDescriptions,
  type RevertDataChoice
} from '@instar/planner'
import { Option } from 'commander'
import { buildSchedule } from '../authoring/build-schedule.js'
import {
  assertSchedulesFeasible,
  createProposalFromDraft,
  listPlannedHarms,
  readAuthoringContext,
  type AuthoringContext
} from '../authoring/build-upgrade.js'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError, SignaturesNeededError } from '../exit-code.js'
import type { Io } from '../io.js'
import { addReleaseOptions, type ReleaseOptions } from '../options/upgrade.js'
import { releaseUpgrade, type ReleaseWithKeystoreOptions } from '../signing/release-upgrade.js'
import { publishHaltOrder } from '../signing/halt-order.js'
import { withOpenedKeystore } from '../trust/keystore.js'
import { waitBeforeNextStatusPoll } from '../trust/follow-roll-out.js'
import { parseChannels } from '../options/values.js'

type Options = ReleaseWithKeystoreOptions & {
  readonly reason?: string
  readonly on?: RevertDataChoice
  readonly channel?: readonly string[]
}

export function addRevertCommand(program: CliCommand): void {
  const command = program
    .command('revert')
    .description(
      "Halts the service's newest release, so that peers on trial roll back. If a peer has committed the release, the command also publishes the previous code as a repair, and follows its roll-out. It takes that code from your peer, so you need no old source. After an extension of a class, the old code gets the current state. If the release has changed the layout of the state, peers that have committed it roll back with its reverse transform or its twin. If the release has neither, a program needs --on. For a class, the command then describes the upgrade that you must write. A program's layout counts as changed unless it was released with --back exact."
    )
    .option('--reason <text>', 'your reason, shown to all operators')
    .option(
      '--channel <names>',
      'take back the newest release of these channels (default: all channels)',
      parseChannels
    )
    .addOption(
      new Option(
        '--on <data>',
        `for a program that peers have committed: "current" ${revertDataChoiceDescriptions.current}; "snapshot" ${revertDataChoiceDescriptions.snapshot}`
      ).choices(Object.keys(revertDataChoiceDescriptions))
    )
  addReleaseOptions(command)
    .examples(
      'instar revert --keys ./keys',
      'instar revert --on snapshot',
      'instar revert --reason "loses orders" --schedule eager --yes'
    )
    .run(async (io, options: ReleaseOptions & Pick<Options, 'reason' | 'on' | 'channel'>) => {
      command.refuseOptions(['--drops'], 'on a revert, which is never stopped by a loss of data')
      await revert(await withOpenedKeystore(options, io), io)
    })
}

async function revert(options: Options, io: Io): Promise<void> {
  let view: AuthoringContext | undefined = await readAuthoringContext(options, io)
  const named = options.channel && resolveChannelNames(options.channel, view.log, view.status)
  // Each release channel returns to the code that it ran before, so the command publishes a separate new version for each channel.
  for (const channel of listChannelsToRevert(view.log, named)) {
    await revertChannel(channel, view ?? (await readAuthoringContext(options, io)), options, io)
    view = undefined
  }
}

async function revertChannel(channel: string, before: AuthoringContext, options: Options, io: Io): Promise<void> {
  const { log, status } = before
  const target = findRevertTarget(before, options.on, channel)
  const { version } = target
  if (findInstarUpdate(log, log.length) !== undefined)
    io.line(
      `Version ${log.length} updates Instar, so this command applies to version ${version}. To stop the update instead, run instar halt ${log.length}.`
    )
  if (describeVersionHalt(status, version) === undefined) await haltForRevert(log, version, options, io)
  if (options.dryRun !== true) await awaitRollbacks(version, options, io)

  const view = await readAuthoringContext(options, io)
  if (view.log.length !== log.length)
    throw new InstarError('ProposalOutdated', `Version ${view.log.length} was published meanwhile: see instar status.`)
  const schedule = await buildSchedule(options.schedule, io)
  const result = await draftRevert(target, { ...options, schedule, nowMs: io.now() }, view)
  if (result.outcome === 'publish') {
    const { draft } = result
    await assertSchedulesFeasible(draft, view.trust)
    // A revert is urgent, so its harms are only warnings.
    const hints = [...draft.hints, ...listPlannedHarms(draft, view).map(each => each.text)]
    return releaseUpgrade(await createProposalFromDraft({ ...draft, hints }, view.trust), view, options, io)
  }
  if (result.outcome === 'done') {
    // If the version is already halted, but not by `instar revert`, publish another halt that marks it as reverted. Otherwise the next
    // release would inherit the version's settings.
    if (describeVersionHalt(status, version) !== undefined && !isReverted(status, version))
      await haltForRevert(log, version, options, io)
    const message = `No known peer has committed version ${version}, so the halt is enough. The next release supersedes it.`
    io.result({ reverted: version, done: true }, () => message)
    return
  }
  const { peer, error, next } = result
  io.result(
    { reverted: version, done: false, peer, error, next },
    () => `No other peer will upgrade to version ${version}.`
  )
  throw new CheckFailedError(`${error}. ${next}`)
}

async function haltForRevert(log: VersionLog, version: number, options: Options, io: Io): Promise<void> {
  const { classes } = versionEntryOf(log, version).descriptor
  // Make the halt also unload the release's code only if the release has a future simulation object. That is the only code of a release
  // that a peer runs before it upgrades.
  const unload = classes.some(each => each.future !== undefined)
  const reason = options.reason === undefined ? revertHaltReasonPrefix : `${revertHaltReasonPrefix}: ${options.reason}`
  if (options.dryRun !== true) await mkdir(resolve(io.cwd, options.out), { recursive: true })
  const signing = { ...options, out: join(options.out, 'halt.json'), wait: 0, reachMs: 10_000 }
  await publishHaltOrder({ version, order: 'halt', reason, unload }, signing, io).catch((thrown: unknown) => {
    if (thrown instanceof SignaturesNeededError) io.line('When the halt is published, run instar revert again.')
    throw thrown
  })
}

/** Waits up to `--timeout` until no live peer is still installing the halted version, running its trial or rolling it back. */
async function awaitRollbacks(version: number, options: Options, io: Io): Promise<void> {
  const endMs = io.now() + options.timeout
  const isUndecided = (status: PeerStatus): boolean =>
    listLiveServiceMembers(status)
      .flatMap(each => each.versions)
      .some(each => each.version === version && isSwitchingOrOnTrial(each.phase))
  for (;;) {
    const status = await withControlClient(options, io, client => client.wholeStatus())
    if (!isUndecided(status) || io.now() > endMs) return
    await waitBeforeNextStatusPoll(status)
  }
}
