// The planner predicts what an upgrade will do. This file gives it a sandbox for scheduling functions, and formats the prediction.

import { formatDuration, formatShortPeerIds, formatSize, shortenPeerId, type CodeRef } from '@instar/formats'
import {
  predictUpgrade,
  type ChannelUpgradePath,
  type RollOutPlan,
  type UpgradePlan,
  type UpgradePlanInit
} from '@instar/planner'
import type { TrustState, UpgradeChange } from '@instar/signer/internal'
import type { CommandOutput } from '../io.js'
import type { OutputLines } from '../output/lines.js'
import { formatVersionRange, peerRowsMax } from '../output/status-text.js'
import { sharedScheduleSandbox } from './build-schedule.js'

interface PlanBasis extends Pick<UpgradePlanInit, 'known' | 'status' | 'nowMs'> {
  readonly trusted: TrustState
  /** Returns the module of a scheduling function, or undefined if this machine does not have it. */
  readonly codeOf: (code: CodeRef) => Uint8Array | undefined
}

/** The total time for which the prediction may run scheduling functions. */
const schedulingFunctionsTimeoutMs = 15_000
const waveRowsMax = 12

/**
 * Predicts the effects of an upgrade, and runs its scheduling functions in the same sandbox as a peer.
 *
 * @throws InstarError ProposalOutdated if the upgrade does not follow the known versions
 */
export async function planUpgrade(
  change: UpgradeChange,
  { trusted, codeOf, ...basis }: PlanBasis
): Promise<UpgradePlan> {
  const { effectiveAdmissionRules } = await import('@instar/signer/internal')
  return predictUpgrade(change, {
    ...basis,
    groups: [...effectiveAdmissionRules(trusted).groups.values()],
    hasCode: code => codeOf(code) !== undefined,
    decide: (code, inputs) => sharedScheduleSandbox.decide(new TextDecoder().decode(codeOf(code)), inputs),
    signal: AbortSignal.timeout(schedulingFunctionsTimeoutMs)
  })
}

export function formatUpgradePlan(plan: UpgradePlan, output: CommandOutput): OutputLines {
  const { version, title, classes, peers } = plan
  if (plan.update !== undefined) return plan.update
  const affected = peers.filter(each => each.will === 'upgrade').length
  const isRenumbered = peers.every(each => each.will === 'upgrade' || each.will === 'renumber')
  const others = isRenumbered ? ' The others only update their version number.' : ''
  return [
    `Version ${version}, ${title}: ${affected} of ${peers.length} known peers would upgrade.${others}`,
    ...classes.map(each => ['', ...formatClassPlan(each)]),
    '',
    formatPeerPlans(plan, output)
  ]
}

/** Returns the part of a plan that says what each peer will do, and what delays it. */
export function formatPeerPlans(plan: UpgradePlan, output: CommandOutput): OutputLines {
  const { peers, rollOut, furtherRollOuts = [], paths, stateBytes = 0, blockers, requirements, warnings = [] } = plan
  if (plan.update !== undefined) return plan.update
  const shown = [...peers].sort((a, b) => b.blockers.length - a.blockers.length).slice(0, peerRowsMax)
  return [
    ...(paths === undefined ? [] : [formatUpgradePaths(paths, output), '']),
    output.table(['PEER', 'CLASS', 'RUNS', 'WILL', 'SERVES BEFORE', 'AFTER', 'DELAYED BY'], shown.map(formatPeerRow)),
    ...(peers.length > shown.length ? [`and ${peers.length - shown.length} more: list all with --json`] : []),
    formatRollOutPlan(rollOut, output),
    ...furtherRollOuts.map(each => [
      '',
      `The channel ${each.channel} has waves of its own:`,
      formatRollOutPlan(each, output)
    ]),
    ...(stateBytes === 0
      ? []
      : ['', `The state of this peer had ${formatSize(stateBytes)} when it was last measured.`]),
    ...requirements.map(each => `New requirement: ${each}. A peer that lacks it does not upgrade.`),
    ...warnings.map(each => `Warning: ${each}`),
    ...(blockers.length === 0 ? [] : ['', ...blockers.map(each => output.style('red', `! ${each}`))])
  ]
}

function formatClassPlan(each: UpgradePlan['classes'][number]): readonly string[] {
  const { oldClass, newClass, from, bundle, bundleBytes, disk } = each
  const source = from === undefined ? '' : ` from version ${from}`
  const name = `${newClass}${source} (bundle ${bundle.slice(0, 16)}, ${formatSize(bundleBytes)} to fetch)`
  if (oldClass === undefined)
    return [`new class ${name}: it runs only on peers that you start with --class ${newClass}`]
  return [`${oldClass} → ${name}`, `  disk: ${disk}`]
}

function formatPeerRow({
  peer,
  class: name,
  running,
  will,
  servesBefore,
  servesAfter,
  blockers
}: UpgradePlan['peers'][number]): string[] {
  const serves = [servesBefore, servesAfter].map(formatVersionRange)
  return [shortenPeerId(peer), name, `v${running}`, will, ...serves, blockers.join('; ')]
}

/** Formats the upgrade paths as a table, such as `v1 → v3 → v4`. */
export function formatUpgradePaths(paths: readonly ChannelUpgradePath[], output: CommandOutput): OutputLines {
  const formatPath = ({ running, versions, hasNoPath }: ChannelUpgradePath): string =>
    versions.length === 0
      ? `stays at v${running}${hasNoPath ? ': there is NO UPGRADE PATH from that version' : ''}`
      : `v${[running, ...versions].join(' → v')}`
  return output.table(
    ['CHANNEL', 'PEERS', 'UPGRADE PATH'],
    paths.map(each => [each.channel, String(each.peersCount), formatPath(each)])
  )
}

/** Returns the waves as a table, followed by the duration and the warnings. */
export function formatRollOutPlan(
  { waves, durationMs, approvals, isSampled, warnings }: RollOutPlan,
  output: CommandOutput
): OutputLines {
  const rows = waves
    .slice(0, waveRowsMax)
    .map(({ afterMs, peers, waits }, index) => [
      String(index + 1),
      afterMs === 0 ? 'at once' : `after ${formatDuration(afterMs)}`,
      formatShortPeerIds(peers),
      waits.slice(0, 2).join('; ')
    ])
  return [
    rows.length === 0 ? [] : ['', output.table(['WAVE', 'STARTS', 'PEERS', 'WAITS'], rows)],
    waves.length > rows.length ? `and ${waves.length - rows.length} more: list all with --json` : [],
    durationMs === undefined || rows.length === 0
      ? []
      : `The roll-out takes about ${formatDuration(durationMs)}, plus downloads and transforms.`,
    approvals.length === 0 ? [] : `The roll-out waits for an approval at ${formatShortPeerIds(approvals)}.`,
    isSampled
      ? 'This plan is an estimate: the scheduling function ran for samples of similar peers, and not for each peer.'
      : [],
    warnings.map(each => output.style('yellow', `Warning: ${each}`))
  ]
}
