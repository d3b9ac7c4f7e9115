import { setTimeout as pause } from 'node:timers/promises'
import { fromStoredTestResults, isLocalBlockerCode, listFindings, type RollbackTestResult } from '@instar/core'
import { formatDuration, formatSize, isBlockingFinding, InstarError, omitUndefined } from '@instar/formats'
import type { RehearsalReport } from '@instar/node/control'
import type { Io } from '../io.js'
import type { CliCommand } from '../command.js'
import { withControlClient } from '../control/connect.js'
import type { ControlClient } from '../control/control-client.js'
import { CheckFailedError } from '../exit-code.js'
import type { CommandOutput } from '../io.js'
import { addDryRunOption, type DryRunOptions, type PeerCommandOptions } from '../options/global.js'
import { parseVersion } from '../options/values.js'
import type { OutputLines } from '../output/lines.js'
import { confirm, type ConfirmOptions } from '../options/confirm.js'
import { formatDataCountResult, formatFindings, formatReplayResult } from '../output/rehearsal-text.js'
import { formatApprovalRequest } from '../output/status-text.js'

export function addPeerUpgradeCommands(peer: CliCommand): void {
  for (const add of [addPeerApprove, addPeerRehearse, addPeerRetire]) add(peer)
}

function addPeerApprove(peer: CliCommand): void {
  const command = peer
    .command('approve')
    .argument('<version>', 'the version to upgrade to', parseVersion)
    .summary('approve an upgrade on this peer')
    .description(
      'Approves an upgrade on this peer, and shows its title, notes, pause and rollback. With the policy rule "ask", every version waits for this approval, and a terminal asks you to confirm it. An upgrade with the schedule "manual" waits for it too, and so does a revert to the snapshot, which sets newer writes aside. With --now, the peer does not wait for any schedule, for a maintenance window, or for other peers to serve the version. An approval also lets this peer upgrade if the rehearsal was inconclusive, or if the replay found worse responses. The same applies if failures or inconclusive results at other peers have paused the roll-out. If the rehearsal has found a loss of data, the command lists it, and accepts only that loss. If possible, the peer skips earlier versions that are held, inconclusive or stopped by "ask". The command fails if a halt, a fork, a failure, a hold (instar halt --local) or the policy rule "highest-version" blocks the upgrade. If you approve a version during its trial, the peer turns off the health checks of that trial. If a committed version is reported as unhealthy because of its calls, an approval accepts that and clears the report.'
    )
    .option('--now', 'do not wait for the schedule')
    .examples('instar peer approve 2 --data ./one', 'instar peer approve 2 --now --data ./one')
    .run(async (io, version: number, options: PeerCommandOptions & DryRunOptions & { readonly now?: boolean }) => {
      const { dryRun: isDry = false, now = false } = options
      const { floor, versions, joined, asks } = await withControlClient(options, io, client => client.status())
      const shown = versions.find(each => each.version === version)
      if (joined && version <= floor && (shown?.instar === undefined || shown.phase === 'committed'))
        throw new CheckFailedError(
          `This peer has committed v${floor}, so v${version} needs no approval: name a later version.`
        )
      if (isDry && shown?.stop !== undefined)
        throw new InstarError('BadInput', `Version ${version} cannot be approved here: ${shown.stop}.`)
      const { approval } = shown ?? {}
      if (shown !== undefined && approval !== undefined) {
        io.line(formatApprovalRequest(shown))
        if ((asks || shown.losesData) && io.canAsk && !io.isJson)
          await confirm(`Approve version ${version}?`, options, io)
      }
      await withControlClient(options, io, async client => {
        await (isDry
          ? client.rollOut(version)
          : client.approve(version, { now, ...omitUndefined({ chainId: approval?.chainId }) }))
      })
      const what = `v${version} at this peer${now ? ', without waiting for the schedule' : ''}`
      const blocked = await findLocalBlocker(version, now && !isDry ? machineCheckWaitMs : 0, options, io)
      io.result(
        { approved: version, now, dryRun: isDry, ...omitUndefined({ approval, blocked }) },
        () =>
          `${isDry ? 'Would approve' : 'Approved'} ${what}${blocked === undefined ? '.' : `, but the upgrade cannot begin yet. ${blocked}`}`
      )
    })
  addDryRunOption(command)
}

/**
 * How long `approve --now` waits for the peer to check its machine, such as the free disk space. A peer runs that check only when it is
 * about to upgrade.
 */
const machineCheckWaitMs = 2000

/** Returns a local problem, such as a full disk, that blocks the upgrade despite the approval. Polls for up to `waitMs`. */
async function findLocalBlocker(
  version: number,
  waitMs: number,
  options: PeerCommandOptions,
  io: Io
): Promise<string | undefined> {
  for (let leftMs = waitMs; ; leftMs -= pollIntervalMs) {
    // Ignore a failed status request, for example while an update restarts the peer. The approval has already succeeded.
    const status = await withControlClient(options, io, client => client.status()).catch(() => undefined)
    const problem = status?.problemRecords.find(each => isLocalBlockerCode(each.code) && (each.version ?? 0) <= version)
    const isWaiting = status?.versions.some(each => each.version === version && each.phase === 'waiting')
    if (problem !== undefined || isWaiting !== true || leftMs <= 0) return problem?.text
    await pause(pollIntervalMs)
  }
}

function addPeerRehearse(peer: CliCommand): void {
  peer
    .command('rehearse')
    .argument('[version]', 'the version to try (default: the next one)', parseVersion)
    .summary('try an upgrade on a copy of the state')
    .description(
      'Shows how long calls will wait during an upgrade, how much disk space the upgrade needs, and whether the upgrade works with the real data. The peer continues to serve calls during this test. The command copies the state of the peer, and runs the upgrade on the copied state. It counts the data before and after. For a program, it replays recent requests. For a class, it passes every entry to the new readEntry. The command also tests the conversion back to the old state, if the upgrade has one. Peers run this test automatically before each upgrade that converts the state. Ctrl-C ends the test.'
    )
    .withoutGlobals('--timeout')
    .examples('instar peer rehearse --data ./one', 'instar peer rehearse 2 --json | jq .pauseMs')
    .run(async (io, version: number | undefined, options: PeerCommandOptions) => {
      const report = await withControlClient(
        options,
        io,
        async client => {
          const rehearsing = client.rehearse(version)
          await showProgress(client, rehearsing, io)
          return rehearsing
        },
        'endless'
      )
      io.result(report, () => formatRehearsalReport(report))
      if (report.skipped !== undefined) throw new CheckFailedError(`The rehearsal of v${report.version} was skipped.`)
      if (listFindings(fromStoredTestResults(report)).some(isBlockingFinding))
        throw new CheckFailedError(`The rehearsal of v${report.version} has not passed.`)
    })
}

const pollIntervalMs = 500

async function showProgress(client: ControlClient, rehearsing: Promise<unknown>, output: CommandOutput): Promise<void> {
  const over = Promise.allSettled([rehearsing]).then(() => true)
  let shown = ''
  while (!(await Promise.race([over, pause(pollIntervalMs, false)]))) {
    const { versions } = await client.status()
    const stage = versions
      .map(each => each.progress?.stage ?? '')
      .find(each => /^(copying|counting|rehearsing|replaying)/.test(each))
    if (stage === undefined || stage === shown || output.isJson) continue
    shown = stage
    output.line(
      stage === 'copying'
        ? 'Copying the state…'
        : `${stage.replace('rehearsing', 'Run').replace(/^./, first => first.toUpperCase())}…`
    )
  }
}

function formatRollbackTest({ pauseMs, entries, differs }: NonNullable<RehearsalReport['back']>): string {
  const same = differs === 0 ? 'all as before the upgrade' : `${differs} of them changed`
  return `  rolling back        about ${formatDuration(Math.max(1, pauseMs))}, tested on the copy: ${entries} entries, ${same}`
}

function formatRoundTrip({ calls, unchecked, findings }: RollbackTestResult): string[] {
  const verdict =
    findings.length === 0
      ? `exact: old → new → old on the copy changed no response (calls compared: ${calls})`
      : 'by copy, which sets the writes of the trial aside, because old → new → old on the copy failed:'
  return [
    `  rolling back        ${verdict}`,
    ...formatFindings(findings).map(each => `                      ${each}`),
    ...(unchecked.length === 0
      ? []
      : [`  not compared        ${unchecked.join(', ')}: no call returned persistent data`])
  ]
}

function formatExpectedPause({ pauseMs, skipped, overlaps, whyNoOverlap }: RehearsalReport): string[] {
  if (overlaps === true) return ['  calls will not wait, because the releases overlap']
  const rest = skipped === undefined ? '' : ', plus the migration and the start of the program'
  return [
    `  calls will wait     about ${formatDuration(Math.max(1, pauseMs))}${rest}`,
    ...(whyNoOverlap === undefined ? [] : [`  no overlap          ${whyNoOverlap}`])
  ]
}

function formatRehearsalReport(report: RehearsalReport): OutputLines {
  const { version, entries, files, bytesBefore, bytesAfter, diskBytes, transformMs, elapsedMs, unread } = report
  if (report.skipped !== undefined)
    return [
      `The upgrade to v${version} was NOT tested, because ${report.skipped}.`,
      ...formatExpectedPause(report),
      `  needed on disk      ${formatSize(diskBytes)} in addition`
    ]
  const { roundTrip, replay, count } = fromStoredTestResults(report)
  const filesWords = files === 0 ? '' : ` and ${files} files`
  const isOpen = [replay, count].some(each => each?.findings.some(isBlockingFinding))
  return [
    `The upgrade to v${version} ${isOpen ? 'has no verdict' : 'works'} on a copy of the state of v${report.stateVersion}.`,
    ...formatExpectedPause(report),
    `  transform           ${formatDuration(Math.max(1, transformMs))}`,
    `  state               ${entries} entries${filesWords}, ${formatSize(bytesBefore)}; afterwards ${report.entriesAfter} entries, ${formatSize(bytesAfter)}`,
    `  needed on disk      ${formatSize(diskBytes)} in addition`,
    ...(report.back === undefined ? [] : [formatRollbackTest(report.back)]),
    ...(roundTrip === undefined ? [] : formatRoundTrip(roundTrip)),
    ...(replay === undefined ? [] : formatReplayResult('  replay              ', replay)),
    ...(count === undefined ? [] : formatDataCountResult('  count               ', count)),
    `  took                ${formatDuration(elapsedMs)}`,
    ...(unread.length === 0 ? [] : [`  not checked         ${unread.join(', ')}: the class has no readEntry for it`])
  ]
}

function addPeerRetire(peer: CliCommand): void {
  const command = peer
    .command('retire')
    .argument('<version>', 'the newest version to retire', parseVersion)
    .summary('stop serving an old version on this peer')
    .description(
      'Stops serving an old version and all older ones on this peer, even if callers still use them. Use it if the simulation object of that version makes commands fail. You cannot undo this. If the peer has already stopped serving the version after a failure, the command removes that problem from the status.'
    )
    .yesOption()
    .examples('instar peer retire 1 --data ./one')
    .run(async (io, version: number, options: PeerCommandOptions & ConfirmOptions) => {
      await withControlClient(options, io, client => client.retire(version, true))
      const what = `v${version} and all older versions at this peer`
      const loss = 'Their calls and timers will no longer run, and a revert cannot return to a retired twin.'
      const isConfirmed = await confirm(`${loss} Retire ${what} for good?`, options, io)
      if (isConfirmed) await withControlClient(options, io, client => client.retire(version, false))
      io.result(
        { retired: version, dryRun: !isConfirmed },
        () => `${isConfirmed ? 'Retired' : 'Would retire'} ${what}.`
      )
    })
  addDryRunOption(command)
}
