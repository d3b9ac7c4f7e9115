import {
  buildOperatorAdvice,
  describeDivergence,
  describeMissingUpgradePath,
  findApprovalBlocker,
  findDivergedVersion,
  findSnapshotRevert,
  followedChannel,
  isOffUpgradePath,
  lacksUpgradePathToRepairVersion,
  needsOperatorConsent,
  type PeerState
} from '@instar/core'
import {
  classAtVersion,
  findInstarUpdate,
  findSupersedingVersion,
  newestVersionInChannel,
  stripFullStop,
  validateDescriptorHistory
} from '@instar/formats'
import { effectiveHaltOrders, forkDecisionsOf, listUnresolvedForks, type TrustState } from '@instar/signer/internal'
import type { TrustStatus } from '../schema/status.js'
import { isOutdatedInstarUpdate } from './update-progress.js'
import type { ProblemRecord } from '../schema/problem.js'
import { toProblemRecord } from './roll-out-problems.js'

type HaltsAndForks = Pick<TrustStatus, 'forks' | 'forkSides' | 'halts' | 'decisions'>

/**
 * Lists the halted versions, the forked versions and the fork decisions, each with its signing keys. Used for the status and for `instar
 * network show`.
 */
export function listHaltsAndForks(trust: TrustState): HaltsAndForks {
  const forks = listUnresolvedForks(trust)
  const signedBy = trust.halt?.signatures.map(each => each.keyId) ?? []
  return {
    forks: forks.map(({ version }) => version),
    forkSides: forks.flatMap(({ version, sides }) =>
      sides.map(({ hash, revision, signedBy }) => ({ version, descriptor: hash, revision, signedBy: [...signedBy] }))
    ),
    halts: [...effectiveHaltOrders(trust).values()]
      .filter(({ order }) => order === 'halt')
      .map(({ version, unload, reason, at }) => ({ version, unload, reason, at, signedBy })),
    decisions: [...forkDecisionsOf(trust)].map(([version, keep]) => ({ version, keep }))
  }
}

/**
 * Describes each halted or forked version in one sentence, and says what to do about it. With `isOwnOnly`, it leaves out forks, and the
 * halts of versions whose code this peer does not run.
 */
export function listHaltAndForkProblems(
  state: Readonly<PeerState>,
  stops: HaltsAndForks,
  { isOwnOnly = false } = {}
): ProblemRecord[] {
  const diverged = findDivergedVersion(state)
  const own = [...listMissingUpgradeProblems(state), ...listMissedReleaseProblems(state)]
  if (diverged !== undefined)
    own.unshift({ code: 'diverged', text: `This peer is diverged: ${describeDivergence(state, diverged)}.` })
  if (isOwnOnly) {
    const code = state.lineage && classAtVersion(state.log, state.lineage, state.running).codeVersion
    const halts = stops.halts.filter(({ version }) => version === state.running || version === code)
    return [...own, ...halts.map(halt => toHaltProblem(state, halt))]
  }
  return [
    ...own,
    ...listInvalidRepairProblems(state),
    ...stops.forks.map(version => ({ code: 'forked', version, text: describeFork(version, stops) })),
    ...stops.halts
      .filter(
        ({ version }) =>
          version === state.running ||
          (findInstarUpdate(state.log, version)
            ? findSupersedingVersion(state.log, version) === undefined
            : !isOffUpgradePath(state, version))
      )
      .filter(({ version }) => !isOutdatedInstarUpdate(state.log, version))
      .map(halt => toHaltProblem(state, halt))
  ]
}

/**
 * Reports a version that replaces a faulty version, but that some peers cannot install because they have no upgrade path to it (§4). Instar
 * never signs such a version, but other tools might.
 */
function listInvalidRepairProblems({ log }: Readonly<PeerState>): ProblemRecord[] {
  return log.flatMap(({ version, descriptor }) => {
    const problem =
      descriptor.supersedes.length === 0 ? undefined : validateDescriptorHistory(log.slice(0, version - 1), descriptor)
    const text = `Version ${version} does not give every peer a valid upgrade path: ${problem}. Its authors have to publish another one that supersedes it.`
    return problem === undefined ? [] : { code: 'flawedRepair', version, text }
  })
}

function listMissingUpgradeProblems(state: Readonly<PeerState>): ProblemRecord[] {
  const { log, running } = state
  return log
    .filter(({ version }) => lacksUpgradePathToRepairVersion(state, version) && !isOffUpgradePath(state, version))
    .flatMap(({ version }) => {
      const revert = findSnapshotRevert(state, version)
      if (revert === undefined && needsOperatorConsent(state, version)) return []
      if (revert === undefined) return toProblemRecord(state, { code: 'noUpgrade', version })
      const help =
        revert.hasSnapshot === false ? ' Ask the authors for `instar revert --on current`, or for a repair.' : ''
      const blocker = revert.hasSnapshot === false ? undefined : findApprovalBlocker(state, version)
      const text = `Version ${version} reverts version ${running}: ${blocker ?? revert.reason}.${help}`
      return { code: 'notReverted', version, text }
    })
}

/**
 * After a change of its channel, a peer may have no upgrade path until that channel catches up with the peer's version. The operator has
 * chosen this wait, so it is no problem at first. This function reports a problem once the channel has caught up and the peer still cannot
 * install its releases.
 */
function listMissedReleaseProblems(state: Readonly<PeerState>): ProblemRecord[] {
  const [wait, channel] = [describeMissingUpgradePath(state), followedChannel(state)]
  if (wait === undefined || (newestVersionInChannel(state.log, channel) ?? 0) < state.running) return []
  const options = `--channel ${channel} --from ${state.running}`
  const text = `This peer gets no new releases: ${wait}. Ask the authors for a release with \`${options}\`, or return to the previous channel.`
  return [{ code: 'passedBy', text, remedies: [{ command: `instar release ${options}`, from: state.running }] }]
}

function describeFork(version: number, { forkSides }: HaltsAndForks): string {
  const sides = forkSides.filter(each => each.version === version)
  const descriptions = sides.map(
    ({ descriptor, revision, signedBy }) =>
      `${shortenHash(descriptor)} in revision ${revision}, signed by ${formatKeyIds(signedBy)}`
  )
  return `Version ${version} is forked: two valid descriptors of it are known (${descriptions.join('; ')}). No peer upgrades to it until the root role decides: \`instar network resolve\`.`
}

function toHaltProblem(
  state: Readonly<PeerState>,
  { version, unload, reason, at, signedBy }: HaltsAndForks['halts'][number]
): ProblemRecord {
  const text = `Version ${version} is halted${unload ? ' and unloaded' : ''} since ${at} by ${formatKeyIds(signedBy)}: ${stripFullStop(reason)}. ${describeHaltEffect(state, version)}`
  return { code: 'halted', version, text }
}

/** Says what the halt of a version means for this peer. */
function describeHaltEffect(state: Readonly<PeerState>, version: number): string {
  const { versions, running, log } = state
  const phase = versions.get(version)?.phase
  if (findInstarUpdate(log, version) !== undefined || version > running || phase === 'rollingBack')
    return buildOperatorAdvice(state, { code: 'halted', version }).next
  if (version < running) return 'This peer runs a later version.'
  if (phase === 'trial') return 'Its trial here cannot be rolled back, so it stays and is not committed.'
  return 'It is committed here, so this peer keeps running it until a later version supersedes or follows it.'
}

function formatKeyIds(ids: readonly string[]): string {
  return ids.length === 0 ? 'unknown keys' : `${ids.length === 1 ? 'key' : 'keys'} ${ids.map(shortenHash).join(', ')}`
}

function shortenHash(hex: string): string {
  return hex.slice(0, 8)
}
