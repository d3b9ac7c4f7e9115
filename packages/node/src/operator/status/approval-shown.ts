import { hash } from 'node:crypto'
import {
  chainIdPrefix,
  classAt,
  defined,
  describeLoss,
  listDeclaredDrops,
  listOpenLosses,
  programWarnings,
  stepPlanOf,
  stepWords,
  downtimeGate,
  durationWords,
  effectivePolicy,
  entryOf,
  haltOrForkOf,
  InstarError,
  isAhead,
  lacksApproval,
  lacksConsent,
  localStopOf,
  snapshotRevertOf,
  stateOf,
  termsOf,
  updateWords,
  upgradeAt,
  upgradeWords,
  type PeerState,
  type VersionProgress,
  needsRoundTrip,
  obstacleToOrder,
  planSkips
} from '@instar/core'
import type { AwaitedApproval } from '../schema/approval.js'
import { shownVersions } from './updates-shown.js'

/** Describes a version that waits for this operator's approval, because of the rule `ask`, its schedule, its pause or a loss of data. */
export function awaitedApprovalOf(state: Readonly<PeerState>, progress: VersionProgress): AwaitedApproval | undefined {
  if (!waitsForApproval(state, progress)) return undefined
  const { log, lineage } = state
  const { version } = progress
  const { notes, instar, classes } = entryOf(log, version).descriptor
  const chainId = chainIdPrefix(log, version) ?? ''
  if (instar !== undefined)
    return { chainId, notes, pause: 'the peer and its service restart once', back: updateWords(instar).back }
  // If the peer must roll back before it can install a revert, no upgrade from its version exists yet. Use the descriptor's first class then.
  const upgrade = (lineage && upgradeAt(log, lineage, version)) ?? classes[0]
  const skips = [...planSkips(state, version)].flatMap(([each, later]) => (later <= version ? each : []))
  const here = upgrade && skips.length > 0 && needsRoundTrip(upgrade) ? { ...upgrade, back: 'copy' as const } : upgrade
  const back = here && upgradeWords(here, { old: 'the old version', new: `version ${version}` }).back
  const pause = pauseWords(state, progress, upgrade?.needs?.pauseMs)
  const earlier = upgrade?.migrations?.filter(each => each < version) ?? []
  const steps = stepPlanOf(state, version, each => skips.includes(each))?.run.map(each => each.name) ?? []
  const migrations = [
    ...earlier.map(each => `the migration of version ${each}`),
    ...(steps.length === 0 ? [] : [stepWords(steps)])
  ]
  const includes = migrations.join(', then ') || undefined
  const warnings = lineage
    ? programWarnings(classAt(log, lineage, state.running).upgrade.program, upgrade?.program)
    : []
  const revert = snapshotRevertOf(state, version)?.effect
  const counted = listOpenLosses(progress.rehearsal.passed?.count).map(describeLoss)
  const drops = lineage ? listDeclaredDrops(log, lineage, state.running, version) : []
  const declared = drops.length === 0 ? [] : [`the authors drop ${drops.join(', ')}`]
  const loss = revert ?? ([...counted, ...declared].join(';\n') || undefined)
  return {
    // An approval covers only the data losses that the operator has seen (R28), so hash them into `chainId`. This also works with older
    // `instar` commands, which show `loss` and send `chainId` back.
    chainId:
      counted.length === 0 ? chainId : hash('sha256', JSON.stringify([chainId, counted])).slice(0, chainId.length),
    notes,
    pause,
    back: revert === undefined ? (back ?? '') : 'no rollback brings the newer writes back',
    ...(skips.length > 0 && { skips }),
    ...(warnings.length > 0 && { warnings }),
    ...defined({ includes, loss })
  }
}

/**
 * Throws if the version or its data losses have changed since the operator saw the approval request with this `chainId`.
 * @throws InstarError BadInput
 */
export function assertStillAwaited(state: Readonly<PeerState>, version: number, chainId: string | undefined): void {
  const progress = shownVersions(state).find(each => each.version === version)
  const awaited = progress && awaitedApprovalOf(state, progress)
  if (awaited?.chainId === chainId) return
  if (awaited !== undefined && hasOpenLoss(progress))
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

function hasOpenLoss(progress: VersionProgress | undefined): boolean {
  return listOpenLosses(progress?.rehearsal.passed?.count).length > 0
}

function waitsForApproval(state: Readonly<PeerState>, progress: VersionProgress): boolean {
  const { version, phase, isUpdate } = progress
  const isPending = stateOf(phase) === 'waiting' || (phase === 'halted' && !isUpdate)
  if (!isPending || !isAhead(state, progress) || haltOrForkOf(state, version, state.halted.get(version))) return false
  if ((localStopOf(state, version)?.scope ?? 'unapproved') !== 'unapproved') return false
  if (obstacleToOrder(state, 'approve', version) !== undefined) return false
  const revert = snapshotRevertOf(state, version)
  if (revert !== undefined) return !revert.isApproved && revert.hasSnapshot !== false
  const schedule = termsOf(state, progress)?.schedule
  return (
    lacksConsent(state, version) ||
    hasOpenLoss(progress) ||
    (schedule !== undefined && lacksApproval(state, progress, schedule)) ||
    !downtimeGate(state, progress).open
  )
}

/**
 * Describes how long calls will wait during the switch. The rehearsal measures that, but a peer with the rule `ask` rehearses only after
 * the approval, so it may be unknown.
 */
function pauseWords(state: Readonly<PeerState>, { rehearsal, version }: VersionProgress, allowedMs = 0): string {
  const { pauseMs, skipped, overlaps, isSample } = rehearsal.passed ?? {}
  if (overlaps === true) return 'none, because the releases overlap'
  if (pauseMs !== undefined && !isSample)
    return `about ${durationWords(Math.max(1, pauseMs))}${skipped === undefined ? '' : ', plus the migration and the start'}`
  if (effectivePolicy(state).windows !== undefined) return 'not measured yet; it begins in a maintenance window'
  const limitMs = Math.max(state.config.holdMs ?? 0, allowedMs)
  return lacksConsent(state, version)
    ? `not measured yet; the peer asks again if its rehearsal predicts more than ${durationWords(limitMs)}`
    : 'not measured yet'
}
