import { hash } from 'node:crypto'
import {
  effectivePolicy,
  findSnapshotRevert,
  listDeclaredDataLosses,
  listOpenLosses,
  needsOperatorConsent,
  needsRoundTripTest,
  type PeerState,
  planMigrationStepsForPeer,
  planVersionSkips,
  type VersionProgress,
  waitsForApproval
} from '@instar/core'
import {
  chainIdPrefixOf,
  classAtVersion,
  describeClassUpgrade,
  splitReleaseNotes,
  describeFinding,
  describeInstarUpdate,
  findClassUpgrade,
  formatDuration,
  formatMigrationStepNames,
  InstarError,
  listProgramChangeWarnings,
  omitUndefined,
  versionEntryOf
} from '@instar/formats'
import type { AwaitedApproval } from '../schema/approval.js'
import { listDisplayedVersions } from './update-progress.js'

/**
 * Describes a version that waits for this operator's approval. An approval can be required by the policy rule `ask`, by the version's
 * schedule, by a long pause of calls, or by a loss of data.
 */
export function describeAwaitedApproval(
  state: Readonly<PeerState>,
  progress: VersionProgress
): AwaitedApproval | undefined {
  if (!waitsForApproval(state, progress)) return undefined
  const { log, lineage } = state
  const { version } = progress
  const { descriptor } = versionEntryOf(log, version)
  const { instar, classes } = descriptor
  const notes = splitReleaseNotes(descriptor.notes).text
  const chainId = chainIdPrefixOf(log, version) ?? ''
  if (instar !== undefined)
    return { chainId, notes, pause: 'the peer and its service restart once', back: describeInstarUpdate(instar).back }
  // If the version is a revert, the peer may have to roll back before it can install the revert. Until that rollback, no upgrade starts
  // from the peer's current version. In that case, describe the first upgrade that the descriptor lists.
  const upgrade = (lineage && findClassUpgrade(log, lineage, version)) ?? classes[0]
  const skips = [...planVersionSkips(state, version)].flatMap(([each, later]) => (later <= version ? each : []))
  const here =
    upgrade && skips.length > 0 && needsRoundTripTest(upgrade) ? { ...upgrade, back: 'copy' as const } : upgrade
  const back = here && describeClassUpgrade(here, { old: 'the old version', new: `version ${version}` }).back
  const pause = describeExpectedPause(state, progress, upgrade?.needs?.pauseMs)
  const earlier = upgrade?.migrations?.filter(each => each < version) ?? []
  const steps =
    planMigrationStepsForPeer(state, version, each => skips.includes(each))?.run.map(each => each.name) ?? []
  const migrations = [
    ...earlier.map(each => `the migration of version ${each}`),
    ...(steps.length === 0 ? [] : [formatMigrationStepNames(steps)])
  ]
  const includes = migrations.join(', then ') || undefined
  const warnings = lineage
    ? listProgramChangeWarnings(classAtVersion(log, lineage, state.running).upgrade.program, upgrade?.program)
    : []
  const revert = findSnapshotRevert(state, version)?.effect
  const counted = listOpenLosses(progress).map(describeFinding)
  const drops = lineage ? listDeclaredDataLosses(log, lineage, state.running, version) : []
  const declared = drops.length === 0 ? [] : [`the authors drop ${drops.join(', ')}`]
  const loss = revert ?? ([...counted, ...declared].join(';\n') || undefined)
  return {
    // An approval covers only the data losses that the operator has seen (R28). The approval must send `chainId` back, so hash the losses
    // into `chainId`. If the losses change, the approval no longer matches. This also works with older `instar` commands, which show `loss`
    // and send `chainId` back.
    chainId:
      counted.length === 0 ? chainId : hash('sha256', JSON.stringify([chainId, counted])).slice(0, chainId.length),
    notes,
    pause,
    back: revert === undefined ? (back ?? '') : 'no rollback brings the newer writes back',
    ...(skips.length > 0 && { skips }),
    ...(warnings.length > 0 && { warnings }),
    ...omitUndefined({ includes, loss })
  }
}

/**
 * Throws if an operator's approval is outdated. It is outdated if the version, or the data that the upgrade would lose, has changed since
 * the operator saw the approval request. `chainId` identifies the request that the operator saw.
 * @throws InstarError BadInput
 */
export function assertApprovalIsCurrent(
  state: Readonly<PeerState>,
  version: number,
  chainId: string | undefined
): void {
  const progress = listDisplayedVersions(state).find(each => each.version === version)
  const awaited = progress && describeAwaitedApproval(state, progress)
  if (awaited?.chainId === chainId) return
  if (awaited !== undefined && listOpenLosses(progress).length > 0)
    throw new InstarError(
      'BadInput',
      `Version ${version} loses data that this approval has not shown: run \`instar peer approve ${version}\` to see it.`
    )
  if (chainId !== undefined)
    throw new InstarError(
      'BadInput',
      `The version ${version} that you have seen no longer waits for your approval: see \`instar status\`.`
    )
}

/**
 * Describes how long calls will wait during the switch to the new version. The rehearsal measures this pause, so the pause may still be
 * unknown. That is because a peer with the policy rule `ask` rehearses only after its operator has approved the upgrade.
 */
function describeExpectedPause(
  state: Readonly<PeerState>,
  { rehearsal, version }: VersionProgress,
  allowedMs = 0
): string {
  const { pauseMs, unrehearsed, overlaps, isSample } = rehearsal.passed ?? {}
  if (overlaps === true) return 'none, because the releases overlap'
  if (pauseMs !== undefined && !isSample)
    return `about ${formatDuration(Math.max(1, pauseMs))}${unrehearsed === undefined ? '' : ', plus the migration and the start'}`
  if (effectivePolicy(state).windows !== undefined) return 'not measured yet; it begins in a maintenance window'
  const limitMs = Math.max(state.config.holdMs ?? 0, allowedMs)
  return needsOperatorConsent(state, version)
    ? `not measured yet; the peer asks again if its rehearsal predicts more than ${formatDuration(limitMs)}`
    : 'not measured yet'
}
