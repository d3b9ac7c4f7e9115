// Writes the plan of a release for its author: first what changes, then the risks, then the roll-out. It contains no hashes. A co-signer
// gets `describeProposal` instead, which shows everything that is signed.

import {
  describeSourceCommit,
  findOverlapBlocker,
  formatCount,
  formatDuration,
  formatShortPeerIds,
  formatSize,
  resolveHealthPolicy,
  serviceTraitsOf,
  sourceVersionOf,
  splitAcceptedHarms,
  splitReleaseNotes,
  type ClassUpgrade,
  type Descriptor,
  type Schedule
} from '@instar/formats'
import type { UpgradePlan } from '@instar/planner'
import type { Proposal } from '@instar/signer/internal'
import type { CommandOutput } from '../io.js'
import type { OutputLines } from '../output/lines.js'
import { formatRollOutPlan, formatUpgradePaths } from './plan-upgrade.js'
import { formatReleaseChanges, type ReleaseChanges } from './release-changes.js'
import type { ReleaseCheckSummary } from './release-check.js'
import { listReleaseRisks } from './release-risks.js'

/** Everything that the plan of a release shows. */
export interface ReleasePlanParts {
  readonly descriptor: Descriptor
  readonly changes: ReleaseChanges
  /** The predicted roll-out. Absent if the command only builds the release. */
  readonly plan?: UpgradePlan
  /** Further risks and remarks, as whole sentences. */
  readonly hints: readonly string[]
  readonly checked?: ReleaseCheckSummary | undefined
}

/** Returns the plan of a release. Without risks, it fits a screen together with the question that follows it. */
export async function formatReleasePlan(
  { descriptor, changes, plan, hints, checked }: ReleasePlanParts,
  output: CommandOutput
): Promise<OutputLines> {
  const { version, title, notes } = descriptor
  const { text: whole, source } = splitReleaseNotes(notes)
  const { text } = splitAcceptedHarms(whole)
  const heading = (name: string) => ['', output.style('bold', name)]
  const unconfirmed = changes.oldSources.filter(each => each.buildsBundle === false)
  const risks = [
    ...[...listReleaseRisks(descriptor, plan), ...changes.risks].map(each => output.style('red', `! ${each}`)),
    ...[
      ...unconfirmed.map(
        ({ origin, from }) =>
          `The upgrade runs old sources from ${origin}, which do not build the bundle of version ${from}. They may differ from the running code, or a dependency has changed.`
      ),
      ...(checked?.warnings ?? []),
      ...(plan?.warnings ?? []),
      ...hints
    ].map(each => output.style('yellow', `! ${each}`))
  ]
  return [
    `Version ${version}, "${title}"${source === undefined ? '' : `, from ${describeSourceCommit(source)}`}`,
    text === '' ? [] : `Notes: ${text}`,
    heading('Changes:'),
    indent(formatReleaseChanges(changes, output)),
    risks.length === 0 ? heading('Risks: none found.') : [heading('Risks:'), indent(risks)],
    checked?.lines ?? [],
    plan === undefined ? [] : [heading('Roll-out:'), indent(await formatRollOut(descriptor, plan, output))]
  ]
}

/** Returns the risks of a proposed upgrade for a co-signer. Returns no lines for another proposal, or if there are no risks. */
export function formatProposalRisks(proposal: Proposal, output: CommandOutput, plan?: UpgradePlan): OutputLines {
  const risks = proposal.kind === 'upgrade' ? listReleaseRisks(proposal.change.descriptor, plan) : []
  return risks.length === 0 ? [] : ['', 'Risks:', risks.map(each => output.style('red', `  ! ${each}`))]
}

function indent(lines: OutputLines): OutputLines {
  if (typeof lines !== 'string') return lines.map(indent)
  return lines === '' ? [] : `  ${lines}`
}

/** Below this size, the disk space for a second state is not worth a line. */
const notableStateBytes = 100 * 1024 ** 2

async function formatRollOut(descriptor: Descriptor, plan: UpgradePlan, output: CommandOutput): Promise<OutputLines> {
  const { describeStrategy } = await import('@instar/signer/internal')
  const { update, paths, furtherRollOuts = [], requirements, blockers, stateBytes = 0 } = plan
  // In a revert, the peers may all roll back instead of upgrading. Then no waves and no trials follow.
  const hasUpgrades = descriptor.reverts === undefined || plan.peers.some(each => each.will === 'upgrade')
  const upgrades = hasUpgrades ? descriptor.classes.filter(each => each.oldClass !== undefined) : []
  const strategy = ((descriptor.instar ?? descriptor.classes[0])?.schedule as Schedule | undefined)?.strategy
  const isDefault = strategy === undefined || strategy.type === 'waves'
  const needsSecondState = upgrades.some(each => each.transform !== 'none' || each.back === 'copy')
  return [
    paths === undefined ? [] : formatUpgradePaths(paths, output),
    isDefault ? [] : `Peers upgrade ${describeStrategy(strategy)}.`,
    update ?? [
      !hasUpgrades ? [] : isDefault ? formatWaves(plan, output) : formatRollOutPlan(plan.rollOut, output),
      furtherRollOuts.map(each => [
        `The channel ${each.channel} has waves of its own:`,
        formatRollOutPlan(each, output)
      ]),
      formatExceptionalPeers(plan)
    ],
    [...new Set(upgrades.flatMap(each => describeSwitch(each, descriptor)))],
    needsSecondState && stateBytes >= notableStateBytes
      ? `A peer needs disk space for a second copy of its data, which is about ${formatSize(stateBytes)} here.`
      : [],
    // The list of blockers names each member whose Instar is too old.
    requirements.filter(each => !each.startsWith('Instar ')).map(each => `A peer upgrades only if it has ${each}.`),
    blockers.map(each => output.style('red', `! ${each}`))
  ]
}

/** Describes the default schedule in one line, because its waves need no table. */
function formatWaves({ rollOut }: UpgradePlan, output: CommandOutput): OutputLines {
  const { waves, durationMs, approvals, warnings } = rollOut
  const [first] = waves
  const peers = waves.flatMap(each => each.peers)
  const duration = durationMs === undefined ? '' : ` That takes about ${formatDuration(durationMs)}.`
  const order = waves.length === 1 ? '' : ` in ${waves.length} waves`
  return [
    first === undefined
      ? 'No live peer upgrades yet.'
      : peers.length === 1
        ? `The peer ${formatShortPeerIds(peers)} upgrades.${duration}`
        : `${peers.length} peers upgrade${order}, starting with ${formatShortPeerIds(first.peers)}.${duration}`,
    approvals.length === 0 ? [] : `The roll-out waits for an approval at ${formatShortPeerIds(approvals)}.`,
    warnings.map(each => output.style('yellow', `! ${each}`))
  ]
}

const exceptionsMax = 5

/** Names the peers that do not simply upgrade. Peers with the same outcome share a line. */
function formatExceptionalPeers({ peers }: UpgradePlan): string[] {
  const describe = ({ will, running, blockers }: UpgradePlan['peers'][number], names: string): string => {
    const outcome = {
      upgrade: 'Delayed',
      renumber: 'Delayed',
      revert: 'Rolls back',
      stay: `Stays at version ${running}`
    }
    return `${outcome[will]}: ${names}.${blockers.length === 0 ? '' : ` Reason: ${blockers.join('; ')}.`}`
  }
  const exceptional = peers.filter(({ will, blockers }) => blockers.length > 0 || will === 'revert' || will === 'stay')
  const lines = [...Map.groupBy(exceptional, each => describe(each, '')).values()].flatMap(same =>
    same.slice(0, 1).map(first => describe(first, formatShortPeerIds(same.map(each => each.peer))))
  )
  const more = lines.length - exceptionsMax
  return more > 0 ? [...lines.slice(0, exceptionsMax), `--verbose lists ${formatCount(more, 'further case')}.`] : lines
}

/** Describes what callers notice at a peer, and how its trial ends. */
function describeSwitch(upgrade: ClassUpgrade, { version }: Descriptor): string[] {
  const { compatible, future, past, transform, back, program, retirement, stableMs } = upgrade
  const { off, onFailure } = resolveHealthPolicy(upgrade)
  const old = `version ${sourceVersionOf(upgrade, version)}`
  const failure = back === 'none' ? 'needs a repair' : onFailure === 'back' ? 'rolls back' : 'waits for its operator'
  const blocker = program?.overlap === true ? findOverlapBlocker(program) : undefined
  const overlaps = program?.overlap === true && blocker === undefined
  const pause = serviceTraitsOf(upgrade).restartsService
    ? !overlaps && 'stops the old program and starts the new one'
    : (transform === 'whole' || (transform === 'none' && back === 'copy')) && 'copies or converts its whole state'
  return [
    overlaps && 'Both releases run at once at a peer whose data allows that, so its callers do not wait.',
    blocker !== undefined && `The releases do not overlap, because version ${version} ${blocker}.`,
    pause && `Callers wait while a peer ${pause}.`,
    !off && `Each peer tries version ${version} for ${formatDuration(stableMs, 'exact')}, and ${failure} if it fails.`,
    !compatible && future === undefined && `Callers of version ${version} wait until their peer has upgraded.`,
    !compatible &&
      past !== undefined &&
      retirement.notAfter === undefined &&
      `Peers keep serving callers of ${old}, until it is unused for ${formatDuration(retirement.quietMs, 'exact')}.`
  ].filter(each => each !== false)
}
