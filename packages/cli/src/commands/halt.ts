import { InstarError, isSwitchingOrOnTrial } from '@instar/formats'
import type { HoldTarget, PeerStatus } from '@instar/node/control'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import { CheckFailedError } from '../exit-code.js'
import type { Io } from '../io.js'
import { confirm } from '../options/confirm.js'
import { addVerboseOption } from '../options/global.js'
import { keystoreFlags } from '../options/keystore.js'
import { addProposalOptions, addSigningOptions, addWaitOption } from '../options/proposal.js'
import { parseVersion } from '../options/values.js'
import { noHaltReason, publishHaltOrder, type HaltOrderOptions } from '../signing/halt-order.js'

type VersionStatus = PeerStatus['versions'][number]

interface Options extends HaltOrderOptions {
  readonly local?: true
  readonly reason: string
  readonly unload?: true
}

export function addHaltCommand(program: CliCommand): void {
  addHaltOrResumeCommand(program, 'halt', haltLocally)
    .description(
      'Stops a bad version in the whole network, together with its pending promotions to other channels. Peers no longer load the version or upgrade to it. A peer rolls back if it still runs the version on trial. A peer that has already committed the version keeps running it: see instar revert. The halt takes effect within seconds, even if the trust documents have expired. If your keystore has too few halt keys, the command writes a proposal for the other signers, and exits with 5.\n\nWith --local, only this peer holds the version: the peer does not install it, even after a deadline, a signed resume or a restore. If the version is on trial here, the peer rolls back; the command asks first if that loses writes. If the version cannot be rolled back, it stays on trial and is not committed. The peer also stops serving the assets of the version, even if a later release has replaced it. Without a version, --local holds all upgrades, and the peer runs no code of any newer version. Use that if keys are stolen.'
    )
    .option(
      '--unload',
      'also unload the halted code on peers that have not upgraded yet; those peers then refuse calls to the halted version'
    )
    .examples(
      'instar halt 3 --reason "loses colours under load" --keys ./keys',
      'instar halt --local 3',
      'instar halt --local'
    )
}

export function addResumeCommand(program: CliCommand): void {
  addHaltOrResumeCommand(program, 'resume', resumeLocally)
    .description(
      'Continues a roll-out that is halted, or paused after a failure or an inconclusive result. The peers at which the version has failed try it again, but no longer hold up the others. After a resume, no peer stops the version for a difference in a replay, or for a single route that fails in a trial. A resume never accepts a loss of data: a peer whose rehearsal has lost data still waits, while the other peers continue.\n\nWith --local, the command undoes instar halt --local, and retries the named version if it has failed at this peer. If two copies of a peer are running, run it without a version at the copy that should continue.'
    )
    .examples('instar resume 3 --reason "it was the disk" --keys ./keys', 'instar resume --local 3')
}

function addHaltOrResumeCommand(
  program: CliCommand,
  order: 'halt' | 'resume',
  runLocally: typeof haltLocally
): CliCommand {
  const command = program
    .command(order)
    .argument('[version]', `the version to ${order}; optional with --local`, parseVersion)
    .option('--local', 'affect only this peer; needs no key')
    .option('--reason <text>', 'your reason, shown to all operators; at most 300 characters', noHaltReason)
    .keysOption('the keystore with a halt key')
    .notWith('--local', [
      '--keys',
      ...keystoreFlags,
      '--reason',
      '--unload',
      '--out',
      '--wait',
      '--after',
      '--number',
      '--verbose'
    ])
    .run(async (io, version: number | undefined, options: Options) => {
      const { local, reason, unload = false } = options
      if (local === true) return runLocally(version ?? 'all', options, io)
      if (version === undefined)
        throw new InstarError('BadInput', `Give a version to ${order} it at every peer, or --local for this peer only.`)
      return publishHaltOrder({ version, order, reason, unload }, options, io)
    })
  addVerboseOption(command, 'the whole document that you sign')
  return addProposalOptions(
    addWaitOption(addSigningOptions(command), 'until other peers have received the change'),
    `${order}.json`
  )
}

async function haltLocally(target: HoldTarget, options: Options, io: Io): Promise<void> {
  const { dryRun = false } = options
  if (target !== 'all' && runsVersion(await fetchStatusForTarget(target, options, io), target)) {
    await confirmRollbackLoss(target, options, io)
    if (!dryRun) await rollBackOrHold(target, options, io)
    io.result(
      { back: target, dryRun },
      () => `This peer ${dryRun ? 'would go' : 'goes'} back from v${target}, and holds it.`
    )
    return
  }
  if (!dryRun)
    await withControlClient<unknown>(options, io, client =>
      target === 'all' ? client.changePolicy({ set: { hold: 'unload' } }) : client.hold(target)
    )
  // Read the status only after setting the hold, which keeps this peer from upgrading. Until the hold is set, an upgrade can begin at any moment.
  const after = await withControlClient(options, io, client => client.status())
  const begun = after.versions.filter(
    ({ version, phase }) =>
      (target === 'all' || target === version) && isSwitchingOrOnTrial(phase) && phase !== 'rollingBack'
  )
  const isEnding = ({ stop, phase }: VersionStatus) => target !== 'all' && stop !== undefined && phase !== 'trial'
  const warnings = begun.map(each =>
    isEnding(each)
      ? `The upgrade to v${each.version} has already begun. The peer cancels it, or rolls it back if it can.`
      : `The upgrade to v${each.version} has already begun. To roll it back during its trial: instar halt --local ${each.version}`
  )
  io.result({ hold: target, dryRun, warnings }, () => formatHoldResult(target, 'held', dryRun, warnings))
  if (target !== 'all' && !begun.every(isEnding))
    throw new CheckFailedError(
      `The hold comes too late to prevent this peer's upgrade to v${target}: see instar status ${target}.`
    )
}

/**
 * Rolls back a version that is on trial. If that is impossible, puts a hold on the version, so that the peer at least does not commit it.
 */
async function rollBackOrHold(version: number, options: Options, io: Io): Promise<void> {
  await withControlClient(options, io, async client => {
    try {
      await client.rollBack(version)
    } catch (thrown) {
      if (!(thrown instanceof InstarError) || thrown.code !== 'BadInput') throw thrown
      const { versions } = await client.status()
      if (!versions.some(each => each.version === version && each.phase === 'trial')) throw thrown
      await client.hold(version)
      throw new CheckFailedError(
        `${thrown.message} The peer now holds v${version}, until instar resume --local ${version}.`
      )
    }
  })
}

/**
 * Whether the peer runs `version`. If `version` is an update of Instar, the update itself must be on trial or committed,
 * because a peer can move on to later versions without installing an update.
 */
function runsVersion({ versions, running }: PeerStatus, version: number): boolean {
  const update = versions.find(each => each.version === version && each.instar !== undefined)
  return update ? update.phase === 'trial' || update.phase === 'committed' : version === running.version
}

async function resumeLocally(target: HoldTarget, options: Options, io: Io): Promise<void> {
  const { dryRun = false } = options
  const { warnings = [], versions } = await fetchStatusForTarget(target, options, io)
  if (!dryRun) await withControlClient(options, io, client => client.resume(target))
  // If the version is being rolled back, `instar resume --local` only retries the rollback. So it is not an error if the version stays halted.
  const isRollingBack = versions.some(({ version, phase }) => version === target && phase === 'rollingBack')
  const error =
    dryRun || isRollingBack ? undefined : describeRemainingStop(target, await fetchStatusForTarget(target, options, io))
  io.result({ resume: target, dryRun, warnings, error }, () =>
    formatHoldResult(target, isRollingBack ? 'being rolled back again' : 'allowed', dryRun, warnings).slice(
      error === undefined ? 0 : 1
    )
  )
  if (error !== undefined) throw new CheckFailedError(error)
}

/**
 * Describes what still blocks the target version after `instar resume --local`, such as a halt in the whole network. Returns undefined if
 * nothing blocks it.
 */
function describeRemainingStop(target: HoldTarget, { trust, versions, running }: PeerStatus): string | undefined {
  if (trust.halts.some(each => each.version === target))
    return `v${target} is still halted in the whole network: run instar resume ${target}.`
  const stopped = versions.find(
    ({ version, phase, held, stop }) =>
      (target === 'all' || version === target) &&
      (stop !== undefined || (held && version > running.version && phase !== 'superseded' && phase !== 'committed'))
  )
  return stopped && `v${stopped.version} is still stopped: ${stopped.stop ?? 'an operator holds it; see instar why'}.`
}

/**
 * Fetches the peer's status, and checks that the peer knows the target version, so that a dry run also detects a wrong version.
 * @throws InstarError UnknownVersion
 */
async function fetchStatusForTarget(target: HoldTarget, options: Options, io: Io): Promise<PeerStatus> {
  const status = await withControlClient(options, io, client => client.status())
  if (target === 'all' || target <= status.newest) return status
  throw new InstarError('UnknownVersion', `Version ${target} is not known here; the newest is ${status.newest}.`)
}

function formatHoldResult(
  target: HoldTarget,
  outcome: string,
  dryRun: boolean,
  warnings: readonly string[]
): readonly string[] {
  return [
    `${dryRun ? 'Dry run: ' : ''}${target === 'all' ? 'Every version' : `v${target}`} is ${outcome}.`,
    ...warnings.map(each => `Warning: ${each}`)
  ]
}

/**
 * Shows what the rollback would lose at this peer, and asks for confirmation.
 * @throws CommandRefusedError if the user declines, or InstarError BadInput if there is no terminal
 */
async function confirmRollbackLoss(version: number, options: Options, io: Io): Promise<void> {
  const { versions } = await withControlClient(options, io, client => client.why())
  const trial = versions.find(each => each.version === version && each.phase === 'trial')
  if (trial?.backLosesWrites !== true) return
  const loss = trial.backLoss ?? `The rollback from version ${version} does not keep all writes (${trial.back}).`
  if (options.yes === true || options.dryRun === true) io.line(loss)
  await confirm(`${loss} Roll back?`, options, io, 'Nothing was rolled back.')
}
