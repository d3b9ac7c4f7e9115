import {
  localStopOf,
  obstacleToOrder,
  entryOf,
  haltOrForkOf,
  isAhead,
  stateOf,
  supersederOf,
  updateAt,
  hasJoined,
  defined,
  type Now,
  type OperatorOrder,
  type PeerState,
  channelsOf,
  hasChannels,
  isOffPath,
  newestOf,
  stableChannel,
  planSkips,
  snapshotRevertOf,
  adviceHere,
  kindOf,
  problemsHere,
  type VersionProgress
} from '@instar/core'
import type { OperatorAction, RollOut, SuggestedCommand } from '../schema/roll-out.js'
import { rollbackTerms } from '../status/why.js'
import { awaitedApprovalOf } from '../status/approval-shown.js'

const routes = { approve: 'approve', goNow: 'approve', hold: 'hold', resume: 'resume', rollBack: 'roll-back' }

type Offer = [order: OperatorOrder, label: string, effect: string, more?: Partial<OperatorAction>]

const risky = { isRisky: true }

/**
 * Lists the actions that the operator can take on a version at this peer now, such as approve or hold. At most one action is listed per
 * route of the control API.
 */
export function actionsFor(state: Readonly<PeerState>, version: number, now: Now): OperatorAction[] {
  // For an update of Instar, use the progress of its installation. The service's record of that version only skips over it, and has no actions.
  const progress = (updateAt(state.log, version) ? state.update.versions : state.versions).get(version)
  if (progress === undefined || !hasJoined(state)) return []
  const chainId = awaitedApprovalOf(state, progress)?.chainId
  return [...offersFor(state, progress, now)]
    .flatMap(([order, label, effect, more]) => {
      const body = {
        version,
        ...(order === 'approve' && defined({ chainId })),
        ...(order === 'goNow' && { now: true })
      }
      const action = { label, effect, isRisky: false, path: `/v1/${routes[order]}`, body, ...more }
      return obstacleToOrder(state, order, action.body.version) === undefined ? action : []
    })
    .filter(({ path }, i, all) => all.findIndex(each => each.path === path) === i)
}

/**
 * Yields the possible actions on a version: the remedies for its problems, and the choices that an operator always has. The most specific
 * action comes first.
 */
function* offersFor(state: Readonly<PeerState>, progress: VersionProgress, now: Now): Generator<Offer> {
  const { version, phase, isUpdate } = progress
  const scope = localStopOf(state, version)?.scope
  const approval = awaitedApprovalOf(state, progress)
  const isOver = isUpdate ? supersederOf(state.log, version) !== undefined : isOffPath(state, version)
  const isPending = isAhead(state, progress) && !isOver
  const skipped = [...planSkips(state, version).keys()].filter(each => each < version && !isOffPath(state, each))
  if (scope === 'all') yield ['resume', 'Resume', 'This peer releases its hold on all versions.', { body: {} }]
  if (approval && snapshotRevertOf(state, version))
    yield ['approve', 'Approve', 'This peer returns to its snapshot, and sets all newer writes aside.', risky]
  if (isPending && skipped.length > 0)
    yield ['approve', 'Approve', `This peer skips version ${skipped.join(' and ')}, and tests this one.`]
  if (approval && scope === 'unapproved')
    yield ['approve', 'Approve', 'This peer tests the version, and installs it when the schedule allows.']
  const problems = problemsHere(state, now).filter(each => each.version === version)
  for (const problem of problems) {
    const { approve, resume } = kindOf(problem).effects ?? {}
    for (const { order } of adviceHere(state, problem).remedies) {
      if (order === 'resume' && resume) yield [order, 'Try again', resume]
      if (order === 'approve' && approve) yield [order, isPending ? 'Upgrade anyway' : 'Keep', approve, risky]
    }
  }
  if (phase === 'trial') {
    const terms = rollbackTerms(state, progress)
    const loss = terms?.backLosesWrites === true ? 'The old version will lack some writes.' : 'No write is lost.'
    if (terms !== undefined) yield ['rollBack', 'Roll back', `${loss} The rollback is ${terms.back}.`, risky]
    if (isUpdate) yield ['rollBack', 'Roll back', 'This peer restarts with its previous release of Instar.', risky]
    if (scope === 'version') yield ['resume', 'Resume', 'This peer releases the hold, and can then commit the version.']
  }
  if (!isPending) return
  if (scope === 'version') yield ['resume', 'Resume', 'This peer releases the hold, and follows the schedule again.']
  if (stateOf(phase) !== 'waiting' || scope || haltOrForkOf(state, version, state.halted.get(version))) return
  if (approval || (progress.wait?.kind === 'approval' && problems.every(each => each.code !== 'lapsed')))
    yield ['approve', 'Approve', 'This peer upgrades when its other checks pass.']
  if (!progress.approval.has('goNow'))
    yield ['goNow', 'Upgrade now', 'This peer waits neither for the schedule nor for a maintenance window.', risky]
  yield ['hold', 'Hold', 'This peer does not upgrade until you resume it, even after the deadline.']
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
    { purpose: 'Resume this release', command: `instar resume ${version} --reason <text>` }
  ]
}
