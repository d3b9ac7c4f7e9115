import {
  classAt,
  divergedAt,
  divergedWords,
  flawInHistory,
  isLeftBehind,
  snapshotRevertOf,
  supersederOf,
  toClause,
  updateAt,
  lacksConsent,
  type PeerState,
  channelWaitOf,
  isOffPath,
  newestOf,
  ownChannel,
  adviceHere,
  obstacleToApproval
} from '@instar/core'
import { decisionsOf, forksOf, haltsOf, type TrustState } from '@instar/signer'
import type { TrustStatus } from '../schema/status.js'
import { isOutdatedUpdate } from './updates-shown.js'
import type { ProblemRecord } from '../schema/problem.js'
import { toRecord } from './held-back.js'

type Stops = Pick<TrustStatus, 'forks' | 'forkSides' | 'halts' | 'decisions'>

/**
 * Lists the halted versions, the forked versions and the fork decisions, each with its signing keys. Used for the status and for `instar
 * network show`.
 */
export function stopsOf(trust: TrustState): Stops {
  const forks = forksOf(trust)
  const signedBy = trust.halt?.signatures.map(each => each.keyId) ?? []
  return {
    forks: forks.map(({ version }) => version),
    forkSides: forks.flatMap(({ version, sides }) =>
      sides.map(({ hash, revision, signedBy }) => ({ version, descriptor: hash, revision, signedBy: [...signedBy] }))
    ),
    halts: [...haltsOf(trust).values()]
      .filter(({ order }) => order === 'halt')
      .map(({ version, unload, reason, at }) => ({ version, unload, reason, at, signedBy })),
    decisions: [...decisionsOf(trust)].map(([version, keep]) => ({ version, keep }))
  }
}

/** Describes each halted or forked version in one sentence, and says what to do about it. With `isOwnOnly`, only a halt of the running code counts. */
export function stopProblems(state: Readonly<PeerState>, stops: Stops, { isOwnOnly = false } = {}): ProblemRecord[] {
  const diverged = divergedAt(state)
  const own = [...missingUpgrades(state), ...missedReleases(state)]
  if (diverged !== undefined)
    own.unshift({ code: 'diverged', text: `This peer is diverged: ${divergedWords(state, diverged)}.` })
  if (isOwnOnly) {
    const code = state.lineage && classAt(state.log, state.lineage, state.running).codeVersion
    const halts = stops.halts.filter(({ version }) => version === state.running || version === code)
    return [...own, ...halts.map(halt => haltProblem(state, halt))]
  }
  return [
    ...own,
    ...flawedRepairs(state),
    ...stops.forks.map(version => ({ code: 'forked', version, text: forkProblem(version, stops) })),
    ...stops.halts
      .filter(
        ({ version }) =>
          version === state.running ||
          (updateAt(state.log, version) ? supersederOf(state.log, version) === undefined : !isOffPath(state, version))
      )
      .filter(({ version }) => !isOutdatedUpdate(state.log, version))
      .map(halt => haltProblem(state, halt))
  ]
}

/**
 * Reports a version that supersedes a faulty version but leaves some peers without an upgrade path (§4). Instar never signs such a version,
 * but other tools might.
 */
function flawedRepairs({ log }: Readonly<PeerState>): ProblemRecord[] {
  return log.flatMap(({ version, descriptor }) => {
    const flaw = descriptor.supersedes.length === 0 ? undefined : flawInHistory(log.slice(0, version - 1), descriptor)
    const text = `Version ${version} does not give every peer a valid upgrade path: ${flaw}. Its authors have to publish another one that supersedes it.`
    return flaw === undefined ? [] : { code: 'flawedRepair', version, text }
  })
}

function missingUpgrades(state: Readonly<PeerState>): ProblemRecord[] {
  const { log, running } = state
  return log
    .filter(({ version }) => isLeftBehind(state, version) && !isOffPath(state, version))
    .flatMap(({ version }) => {
      const revert = snapshotRevertOf(state, version)
      if (revert === undefined && lacksConsent(state, version)) return []
      if (revert === undefined) return toRecord(state, { code: 'noUpgrade', version })
      const help =
        revert.hasSnapshot === false ? ' Ask the authors for `instar revert --on current`, or for a repair.' : ''
      const obstacle = revert.hasSnapshot === false ? undefined : obstacleToApproval(state, version)
      const text = `Version ${version} reverts version ${running}: ${obstacle ?? revert.reason}.${help}`
      return { code: 'notReverted', version, text }
    })
}

/**
 * After a change of channel, a peer may have to wait for a suitable release. That is the operator's choice, so it is a problem only once
 * the peer misses newer releases.
 */
function missedReleases(state: Readonly<PeerState>): ProblemRecord[] {
  const [wait, channel] = [channelWaitOf(state), ownChannel(state)]
  if (wait === undefined || (newestOf(state.log, channel) ?? 0) < state.running) return []
  const options = `--channel ${channel} --from ${state.running}`
  const text = `This peer gets no new releases: ${wait}. Ask the authors for a release with \`${options}\`, or return to the previous channel.`
  return [{ code: 'passedBy', text, remedies: [{ command: `instar release ${options}`, from: state.running }] }]
}

function forkProblem(version: number, { forkSides }: Stops): string {
  const sides = forkSides.filter(each => each.version === version)
  const words = sides.map(
    ({ descriptor, revision, signedBy }) => `${short(descriptor)} in revision ${revision}, signed by ${keys(signedBy)}`
  )
  return `Version ${version} is forked: two valid descriptors of it are known (${words.join('; ')}). No peer upgrades to it until the root role decides: \`instar network resolve\`.`
}

function haltProblem(
  state: Readonly<PeerState>,
  { version, unload, reason, at, signedBy }: Stops['halts'][number]
): ProblemRecord {
  const text = `Version ${version} is halted${unload ? ' and unloaded' : ''} since ${at} by ${keys(signedBy)}: ${toClause(reason)}. ${haltEffect(state, version)}`
  return { code: 'halted', version, text }
}

/** Says what the halt of a version means for this peer. */
function haltEffect(state: Readonly<PeerState>, version: number): string {
  const { versions, running, log } = state
  const phase = versions.get(version)?.phase
  if (updateAt(log, version) !== undefined || version > running || phase === 'rollingBack')
    return adviceHere(state, { code: 'halted', version }).next
  if (version < running) return 'This peer runs a later version.'
  if (phase === 'trial') return 'Its trial here cannot be rolled back, so it stays and is not committed.'
  return 'It is committed here, so this peer keeps running it until a later version supersedes or follows it.'
}

function keys(ids: readonly string[]): string {
  return ids.length === 0 ? 'unknown keys' : `${ids.length === 1 ? 'key' : 'keys'} ${ids.map(short).join(', ')}`
}

function short(hex: string): string {
  return hex.slice(0, 8)
}
