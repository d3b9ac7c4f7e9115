import {
  buildOperatorAdvice,
  findHaltOrFork,
  findOperatorCommandBlocker,
  findOperatorRestriction,
  findSnapshotRevert,
  findWait,
  hasJoined,
  isNotYetInstalled,
  isOffUpgradePath,
  listLocalProblems,
  type Now,
  type OperatorCommandKind,
  type PeerState,
  planVersionSkips,
  problemDefinitionOf,
  type VersionProgress
} from '@instar/core'
import {
  channelsOf,
  findInstarUpdate,
  findSupersedingVersion,
  hasChannels,
  newestVersionInChannel,
  omitUndefined,
  stableChannel,
  toVersionState,
  versionEntryOf
} from '@instar/formats'
import type { OperatorAction, RollOut, SuggestedCommand } from '../schema/roll-out.js'
import { describeRollbackCausesAndLosses } from '../status/why.js'
import { describeAwaitedApproval } from '../status/awaited-approval.js'

const routeByOrder = { approve: 'approve', goNow: 'approve', hold: 'hold', resume: 'resume', rollBack: 'roll-back' }

type ActionCandidate = [order: OperatorCommandKind, label: string, effect: string, more?: Partial<OperatorAction>]

const risky = { isRisky: true }

/**
 * Lists the actions that the operator can take on a version at this peer now, such as approving or blocking it. At most one action is
 * listed per route of the control API.
 */
export function listOperatorActions(state: Readonly<PeerState>, version: number, now: Now): OperatorAction[] {
  // An update of Instar has its own progress record, so use that record. The service's record for the same version number only skips the
  // version, and so offers no actions.
  const progress = (findInstarUpdate(state.log, version) ? state.update.versions : state.versions).get(version)
  if (progress === undefined || !hasJoined(state)) return []
  const chainId = describeAwaitedApproval(state, progress)?.chainId
  return [...listActionCandidates(state, progress, now)]
    .flatMap(([order, label, effect, more]) => {
      const body = {
        version,
        ...(order === 'approve' && omitUndefined({ chainId })),
        ...(order === 'goNow' && { now: true })
      }
      const action = { label, effect, isRisky: false, path: `/v1/${routeByOrder[order]}`, body, ...more }
      return findOperatorCommandBlocker(state, order, action.body.version) === undefined ? action : []
    })
    .filter(({ path }, i, all) => all.findIndex(each => each.path === path) === i)
}

/**
 * Yields the possible actions on a version: the remedies for its problems, and the choices that an operator always has. The most specific
 * action comes first.
 */
function* listActionCandidates(
  state: Readonly<PeerState>,
  progress: VersionProgress,
  now: Now
): Generator<ActionCandidate> {
  const { version, phase, isUpdate } = progress
  const scope = findOperatorRestriction(state, version)?.scope
  const approval = describeAwaitedApproval(state, progress)
  const isOver = isUpdate ? findSupersedingVersion(state.log, version) !== undefined : isOffUpgradePath(state, version)
  const isPending = isNotYetInstalled(state, progress) && !isOver
  const skipped = [...planVersionSkips(state, version).keys()].filter(
    each => each < version && !isOffUpgradePath(state, each)
  )
  if (scope === 'all') yield ['resume', 'Resume', 'This peer releases its hold on all versions.', { body: {} }]
  if (approval && findSnapshotRevert(state, version))
    yield ['approve', 'Approve', 'This peer returns to its snapshot, and sets all newer writes aside.', risky]
  if (isPending && skipped.length > 0)
    yield ['approve', 'Approve', `This peer skips version ${skipped.join(' and ')}, and tests this one.`]
  if (approval && scope === 'unapproved')
    yield ['approve', 'Approve', 'This peer tests the version, and installs it when the schedule allows.']
  const problems = listLocalProblems(state, now).filter(each => each.version === version)
  for (const problem of problems) {
    const { approve, resume } = problemDefinitionOf(problem).effects ?? {}
    for (const { order } of buildOperatorAdvice(state, problem).remedies) {
      if (order === 'resume' && resume) yield [order, 'Try again', resume]
      if (order === 'approve' && approve) yield [order, isPending ? 'Upgrade anyway' : 'Keep', approve, risky]
    }
  }
  if (phase === 'trial') {
    const terms = describeRollbackCausesAndLosses(state, progress)
    const loss = terms?.backLosesWrites === true ? 'The old version can lack some writes.' : 'No write is lost.'
    if (terms !== undefined) yield ['rollBack', 'Roll back', `${loss} The rollback is ${terms.back}.`, risky]
    if (isUpdate) yield ['rollBack', 'Roll back', 'This peer restarts with its previous release of Instar.', risky]
    if (scope === 'version') yield ['resume', 'Resume', 'This peer releases the hold, and can then commit the version.']
  }
  if (!isPending) return
  if (scope === 'version') yield ['resume', 'Resume', 'This peer releases the hold, and follows the schedule again.']
  if (toVersionState(phase) !== 'waiting' || scope || findHaltOrFork(state, version, state.halted.get(version))) return
  const wait = findWait(state, progress, now)
  if (approval || (wait?.kind === 'approval' && wait.code !== 'lapsed'))
    yield ['approve', 'Approve', 'This peer upgrades when its other checks pass.']
  if (!progress.approval.has('goNow'))
    yield ['goNow', 'Upgrade now', 'This peer waits neither for the schedule nor for a maintenance window.', risky]
  yield ['hold', 'Hold', 'This peer does not upgrade until you resume it, even after the deadline.']
}

/** Lists the commands with which the holders of keys can steer a roll-out now. The most useful one comes first. */
export function suggestRollOutCommands(
  { log, halted, forked }: Readonly<PeerState>,
  version: number,
  outcome: RollOut['outcome']
): SuggestedCommand[] {
  if (version === 1 || findSupersedingVersion(log, version) !== undefined) return []
  if (forked.has(version)) return [{ purpose: 'See how to resolve the fork', command: 'instar network resolve --help' }]
  const isUpdate = findInstarUpdate(log, version) !== undefined
  const { descriptor } = versionEntryOf(log, version)
  const channels = channelsOf(descriptor).filter(each => newestVersionInChannel(log, each) === version)
  const option = hasChannels(log) && channels.length > 0 ? ` --channel ${channels.join()}` : ''
  const canRevert = !isUpdate && channels.length > 0 && descriptor.reverts === undefined
  const revert = canRevert ? [{ purpose: 'Take the release back', command: `instar revert${option}` }] : []
  if (outcome === 'underWay')
    return [{ purpose: 'Stop the roll-out', command: `instar halt ${version} --reason <text>` }, ...revert]
  const isNewer = outcome === 'complete' && canRevert && version > (newestVersionInChannel(log, stableChannel) ?? 0)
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
