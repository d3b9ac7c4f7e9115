import {
  badVerdictOf,
  doubtOf,
  isCaught,
  downtimeGate,
  localStopOf,
  obstacleToOrder,
  entryOf,
  haltOrForkOf,
  isAhead,
  isFailurePhase,
  isPaused,
  isRollbackRefused,
  lacksApproval,
  stateOf,
  supersederOf,
  termsOf,
  upgradeAt,
  updateAt,
  hasJoined,
  defined,
  type Now,
  type OperatorOrder,
  type PeerState,
  channelsOf,
  hasChannels,
  isOffWay,
  newestOf,
  stableChannel,
  planSkips
} from '@instar/core'
import type { OperatorAction, RollOut, SuggestedCommand } from '../schema/roll-out.js'
import { rollbackTerms } from '../status/why.js'
import { awaitedApprovalOf } from '../status/approval-shown.js'

const orders = { approve: 'approve', hold: 'hold', resume: 'resume', 'roll-back': 'rollBack' } satisfies Record<
  string,
  OperatorOrder
>

/** Lists the operator's commands that would change something about a version at this peer. */
export function actionsFor(state: Readonly<PeerState>, version: number, now: Now): OperatorAction[] {
  const scope = localStopOf(state, version)?.scope
  const [held, hold] = [scope === 'version', scope === 'all']
  const actions: OperatorAction[] = []
  const offer = (label: string, route: keyof typeof orders, effect: string, more: Partial<OperatorAction> = {}) => {
    const action = { label, effect, isRisky: false, path: `/v1/${route}`, body: { version }, ...more }
    if (obstacleToOrder(state, orders[route], action.body.version) === undefined) actions.push(action)
  }
  const risky = { isRisky: true }
  if (version === state.running && isRollbackRefused(state))
    offer('Try again', 'resume', 'This peer tries the rollback once more.')
  if (badVerdictOf(state)?.version === version) {
    offer('Try again', 'resume', 'This peer forgets the failed calls, and counts anew.')
    offer('Keep', 'approve', 'This peer accepts the figures, and stops judging the version.', risky)
  }
  // The record that only passes an update offers nothing.
  const progress = (updateAt(state.log, version) ? state.update.versions : state.versions).get(version)
  if (progress === undefined || !hasJoined(state)) return actions
  const upgrade = state.lineage && upgradeAt(state.log, state.lineage, version)
  const schedule = termsOf(state, progress)?.schedule
  if (progress.phase === 'trial') {
    if (progress.trial?.failure !== undefined || doubtOf(progress) !== undefined)
      offer('Keep', 'approve', 'This peer keeps the version, and turns off the health checks of its trial.', risky)
    const terms = rollbackTerms(state, progress)
    const loss = terms?.backLosesWrites === true ? 'The old version will lack some writes.' : 'No write is lost.'
    if (terms !== undefined && upgrade?.back !== 'none')
      offer('Roll back', 'roll-back', `${loss} The rollback is ${terms.back}.`, risky)
    if (progress.isUpdate)
      offer('Roll back', 'roll-back', 'This peer restarts with its previous release of Instar.', risky)
    if (held) offer('Resume', 'resume', 'This peer ends the hold, and can then commit the version.')
  }
  if (hold) offer('Resume', 'resume', 'This peer ends its hold on all versions.', { body: {} })
  if (
    !isAhead(state, progress) ||
    (progress.isUpdate ? supersederOf(state.log, version) !== undefined : isOffWay(state, version)) ||
    hold
  )
    return actions

  const isStopped = haltOrForkOf(state, version, state.halted.get(version)) !== undefined
  const { chainId, loss } = awaitedApprovalOf(state, progress) ?? {}
  const seen = { body: { version, ...defined({ chainId }) } }
  const skipped = [...planSkips(state, version).keys()].filter(each => each < version && !isOffWay(state, each))
  if (loss !== undefined)
    offer('Approve', 'approve', 'This peer returns to its snapshot, and sets all newer writes aside.', {
      ...risky,
      ...seen
    })
  else if (skipped.length > 0)
    offer('Approve', 'approve', `This peer skips version ${skipped.join(' and ')}, and tests this one.`, seen)
  else if (scope === 'unapproved' && chainId !== undefined)
    offer('Approve', 'approve', 'This peer tests the version, and installs it in its turn.', seen)
  if (isFailurePhase(progress.phase)) {
    if (!isStopped) offer('Try again', 'resume', 'This peer tries the version once more.')
  } else if (held) offer('Resume', 'resume', 'This peer ends the hold, and follows the schedule again.')
  else if (stateOf(progress.phase) === 'waiting' && !isStopped && scope === undefined && skipped.length === 0) {
    const skip = { ...risky, body: { version, now: true } }
    if (isCaught(progress))
      offer('Upgrade anyway', 'approve', 'This peer upgrades, although the replay has caught the version.', risky)
    else if (isPaused(state, progress, now))
      offer(
        'Upgrade anyway',
        'approve',
        'This peer upgrades, although the version has failed or is in doubt at other peers.',
        risky
      )
    else if (doubtOf(progress) !== undefined)
      offer('Upgrade anyway', 'approve', 'This peer stops the service, although it may not start again.', risky)
    else if (!downtimeGate(state, progress).open)
      offer('Approve', 'approve', 'This peer upgrades, although that takes longer than callers can wait.', {
        ...risky,
        ...seen
      })
    else if (progress.wait?.kind === 'approval' || (schedule !== undefined && lacksApproval(state, progress, schedule)))
      offer('Approve', 'approve', 'This peer upgrades when its other checks pass.', seen)
    else if (!progress.approval.has('goNow'))
      offer('Upgrade now', 'approve', 'This peer waits neither for the schedule nor for a maintenance window.', skip)
    offer('Hold', 'hold', 'This peer does not upgrade until you resume it, even after the deadline.')
  }
  return actions
}

/** Lists the commands with which the holders of keys can steer a roll-out now. The most useful one comes first. */
export function commandsFor(
  { log, halted, forked }: Readonly<PeerState>,
  version: number,
  outcome: RollOut['outcome']
): SuggestedCommand[] {
  if (version === 1 || supersederOf(log, version) !== undefined) return []
  if (forked.has(version)) return [{ purpose: 'See how to resolve the fork', command: 'instar network resolve --help' }]
  const isUpdate = updateAt(log, version) !== undefined
  const { descriptor } = entryOf(log, version)
  const channels = channelsOf(descriptor).filter(each => newestOf(log, each) === version)
  const option = hasChannels(log) && channels.length > 0 ? ` --channel ${channels.join()}` : ''
  const canRevert = !isUpdate && channels.length > 0 && descriptor.reverts === undefined
  const revert = canRevert ? [{ purpose: 'Take the release back', command: `instar revert${option}` }] : []
  if (outcome === 'underWay')
    return [{ purpose: 'Stop the roll-out', command: `instar halt ${version} --reason <text>` }, ...revert]
  const isNewer = outcome === 'complete' && canRevert && version > (newestOf(log, stableChannel) ?? 0)
  const promote = isNewer
    ? [{ purpose: 'Offer the release to the stable channel', command: `instar promote ${version} ${stableChannel}` }]
    : []
  if (outcome !== 'paused' && !halted.has(version)) return [...promote, ...revert]
  return [
    ...revert,
    { purpose: 'Release a repair', command: `instar release ${isUpdate ? '--instar <archive>' : `<code>${option}`}` },
    { purpose: 'Go on with this release', command: `instar resume ${version} --reason <text>` }
  ]
}
